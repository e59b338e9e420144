"""A cluster whose members run different builds, with clients, replicas and gateways of any build."""

import contextlib
import json
import subprocess
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from types import TracebackType
from typing import Any, Self

from released.bank import HOW_MUCH, PAY
from released.build import CURRENT, Build
from sequencer.cli.exits import ExitCode
from sequencer.client.blocking import Client
from sequencer.local.cluster import config_path
from sequencer.node.config import Limits
from sequencer.node.config_file import read_config
from sequencer.node.native import init_node, is_initialised
from support.processes.cluster import SMALL, Cluster
from support.processes.dev_cluster import WAIT_S, wait_for
from support.processes.services import TESTS, ReplicaProcess

SERVICE = "bank"


class MixedCluster(Cluster):
    """Three members, each started with the build that `builds` assigns to it.

    Attributes:
        builds: Build of each member, by its id; a change takes effect at the member's next start.
    """

    def __init__(
        self,
        directory: Path,
        builds: Mapping[int, Build],
        *,
        limits: Limits = SMALL,
        start: bool = True,
        options: Sequence[str] = (),
        version: int | None = 1,
    ) -> None:
        self.builds = dict(builds)
        self._start = start
        # Each member formats its data directory with its own build.
        super().__init__(
            directory, limits=limits, environment={"SEQUENCER_INIT": "1"}, options=options, version=version
        )

    def __enter__(self) -> Self:
        try:
            if self._start:
                self.start(*self.configs)
        except BaseException:
            self.close()
            raise
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        if error is not None:
            self.explain(error)
        self.close()

    @property
    def access(self) -> tuple[str, ...]:
        """Return the options with which a command connects to the cluster."""
        return ("--connect", ",".join(self.addresses.values()), "--cluster", self.name)

    @property
    def admin_access(self) -> tuple[str, ...]:
        """Return the options with which a command reaches the admin endpoints."""
        return tuple(word for config in self.configs.values() for word in ("--node", config.admin))

    def client(self) -> Client:
        """Return a client of the current build."""
        return Client(list(self.addresses.values()), cluster=self.name)

    def start(self, *nodes: int) -> None:
        """Start members. With `--init`, this build would wait for all founders, also for a late one."""
        for node in (
            one for one in nodes if self.builds[one] == CURRENT and "--restore" not in self._options
        ):
            if not is_initialised(config := read_config(config_path(self.directory, node))):
                init_node(config)
        super().start(*nodes)

    def python(self, node: int) -> Path:
        """Return the interpreter of the member's build."""
        return self.builds[node].python

    def replace(self, node: int, build: Build) -> None:
        """Stop a member as an upgrade does, and restart it with another build."""
        assert self.terminate(node) == 0
        self.builds[node] = build
        self.start(node)

    def wait_for_version(self, version: int) -> None:
        """Wait until all running members have a cluster version."""

        def look() -> bool:
            return all((one := self.status(node)) and one.cluster_version == version for node in self.running)

        wait_for(look, f"cluster version {version}")

    def wait_until_caught_up(self, node: int) -> None:
        """Wait until a member leads, or follows and has the whole committed log."""

        def look() -> bool | None:
            status = self.status(node)
            return True if status and status.is_caught_up else None

        wait_for(look, f"member {node}, which has caught up")


def start_replica(
    cluster: Cluster, build: Build, number: int, *options: str, machine: str = "Bank"
) -> ReplicaProcess:
    """Start a replica of the bank."""
    return ReplicaProcess(
        cluster,
        SERVICE,
        number,
        *("--snapshot-mib", "0.1", "--progress-mib", "0.02", *options),
        machine=f"released.bank:{machine}",
        schemas=(PAY, HOW_MUCH),
        python=build.python,
    )


def run_command(build: Build, arguments: Sequence[str | Path]) -> subprocess.CompletedProcess[str]:
    """Run a command of one build, and wait until it exits."""
    command = [str(build.python), "-m", "sequencer.cli", *map(str, arguments)]
    return subprocess.run(command, capture_output=True, text=True, check=False, timeout=WAIT_S, cwd=TESTS)


def run(build: Build, *arguments: str | Path) -> str:
    """Run a command that must succeed, and return its output."""
    done = run_command(build, arguments)
    assert done.returncode == ExitCode.OK, f"{build.name}: {arguments}\n{done.stdout}{done.stderr}"
    return done.stdout


@contextlib.contextmanager
def running(build: Build, log: Path, *arguments: str) -> Iterator[subprocess.Popen[bytes]]:
    """Run a command for the duration of the body. After a failure, the error includes the command's output."""
    command = [str(build.python), "-m", "sequencer.cli", *arguments]
    with (
        log.open("ab") as output,
        subprocess.Popen(command, stdin=subprocess.PIPE, stdout=output, stderr=output, cwd=TESTS) as process,
    ):
        try:
            yield process
        except BaseException as error:
            error.add_note(f"{log}:\n{log.read_text(encoding='utf-8')[-2000:]}")
            raise
        finally:
            process.kill()


class JsonLines:
    """A file to which a process appends JSON lines, each with a field `what`; each line is read once."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._begin = 0
        self._found: defaultdict[str, list[dict[str, Any]]] = defaultdict(list)

    def of(self, what: str) -> list[dict[str, Any]]:
        """Return all complete lines of one kind so far."""
        if self._path.exists():
            with self._path.open("rb") as file:
                file.seek(self._begin)
                whole, _, _ = file.read().rpartition(b"\n")
            if whole:
                self._begin += len(whole) + 1
            for line in whole.splitlines():
                event = json.loads(line)
                self._found[event["what"]].append(event)
        return self._found[what]
