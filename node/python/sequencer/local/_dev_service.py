"""The service of `sequencer dev MODULE:CLASS`: its replicas, and new versions of its code.

Changed code becomes the next version. It computes its state from the start of the log, and is then promoted.
Invariant: a replica starts only while the files have the content that was recorded for its version.
"""

import contextlib
import shlex
import shutil
import subprocess
import sys
import threading
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from importlib.util import cache_from_source
from pathlib import Path
from typing import Final

import msgspec

from sequencer._cluster_file import DEFAULT_DIRECTORY
from sequencer._printable import printable
from sequencer.admin import judge_services, wait_for
from sequencer.errors import ConfigError, FailedError, RefusedError, RetryableError, SequencerError
from sequencer.local._restarts import SupervisedProcess
from sequencer.local._running import RunningCluster
from sequencer.local.code import CodeRecord, read_code_record, record_path
from sequencer.local.events import CodeReplayed, DevEvent, NoticeKind, ReplicasStarted, ServiceNotice
from sequencer.local.processes import stop_all
from sequencer.local.project import emitters, project_files
from sequencer.node.status import NodeStatus, ServiceStatus

_LOOK_EVERY_S: Final = 0.2
_REPLICAS_MAX: Final = 9
_ANSWERS_S_MAX: Final = 5.0
"""Longest wait for the answers to the newest message. After it, the replay compares the earlier ones."""


@dataclass(frozen=True, kw_only=True)
class DevService:
    """The service that `run_dev` runs from the code in the current directory.

    Attributes:
        machines: State machines as `module:Class`.
        replicas: Number of replicas, at most 9.
        reload: Whether each change of the code is checked and promoted. Otherwise only the code at the start is.
        client_schemas: Ids of the schemas that clients send. If empty, these are the handled messages that no state
            machine in the project emits.
    """

    machines: Sequence[str]
    replicas: int = 2
    reload: bool = False
    client_schemas: Sequence[int] = ()

    def __post_init__(self) -> None:
        if not 1 <= self.replicas <= _REPLICAS_MAX:
            raise ConfigError(f"The number must be from 1 to {_REPLICAS_MAX}.", path="replicas")


class ServiceSupervisor:
    """See the module's description."""

    def __init__(
        self, cluster: RunningCluster, service: DevService, report: Callable[[DevEvent], None]
    ) -> None:
        self._cluster, self._service, self._report = cluster, service, report
        self._code = read_code_record(cluster.directory, service.machines)
        self._replicas: dict[int, SupervisedProcess] = {}
        self._retiring: dict[int, SupervisedProcess] = {}
        self._tried: dict[Path, object] | None = None
        self._reported: object = None

    def run(self, stopping: threading.Event) -> None:
        """Keep the service running until a stop request. An error requests the stop of the nodes too.

        Raises:
            FailedError: The code cannot run, and is not reloaded.
        """
        try:
            # `watchfiles` loads slowly, and only a cluster with a service needs it.
            from sequencer.local._project_watch import ProjectWatch

            with contextlib.closing(ProjectWatch(_LOOK_EVERY_S)) as watch:
                is_edited = True
                while not stopping.is_set():
                    if self._service.reload:
                        is_edited |= watch.wait(self._code.files)
                    else:
                        is_edited = not stopping.wait(_LOOK_EVERY_S) and not self._replicas
                    if (leader := self._cluster.leader()) is None:
                        continue
                    if is_edited and not self._code.is_current():
                        self._try_code(leader, stopping)
                    is_edited = False
                    # The next turn sees the state that an election or another command has left.
                    with contextlib.suppress(RetryableError, RefusedError):
                        self._turn(leader)
        finally:
            stopping.set()

    def _turn(self, leader: NodeStatus) -> None:
        if not self._replicas and self._code.is_current():
            self._start(leader)
        for number, one in self._replicas.items():
            if (how := one.poll()) is not None:
                self._notify(
                    "replica_ended", f"Replica {number} has exited ({how}): {one.process.log_tail(1)}"
                )
            if one.is_due and self._code.is_current():
                one.restart()
        service = next((one for one in leader.services if one.name == self._code.name), None)
        if service is not None and self._replicas and self._promote(service):
            self._report_health(leader)

    def _try_code(self, leader: NodeStatus, stopping: threading.Event) -> None:
        """Check the code once after each edit, and record it as the next version if it can run."""
        # Broken code may import files that are not recorded yet, so an edit of any file of the project counts.
        if (stamps := project_files(self._code.files)) == self._tried:
            return
        edited = [file for file, stamp in stamps.items() if self._tried and self._tried.get(file) != stamp]
        self._tried = stamps
        for file in (*map(Path, self._code.files), *edited):
            # Python takes bytecode for current if size and second of the source are unchanged.
            with contextlib.suppress(OSError):
                Path(cache_from_source(file)).unlink()
        self._complete_answers(leader)
        printed, error = _check_code(
            self._cluster.data_directory(leader.node), self._service.machines, stopping
        )
        if error and not self._service.reload:
            raise FailedError(error)
        if error:
            self._notify("rejected", f"{error}\nThis code does not run. Waiting for the next change.")
        elif printed:
            self._record(printed.splitlines()[-1], leader)

    def _complete_answers(self, leader: NodeStatus) -> None:
        """Have the log prove that the newest message has all its answers, because the replay compares only such ones.

        The digest of a snapshot proves that. A service that does not answer has nothing to add.
        """
        admin, name = self._cluster.admin, self._code.name
        if not any(one.name == name and one.state == "up" for one in judge_services(leader)):
            return

        def is_on_disk() -> bool:
            return admin.leader().positions.durable >= end

        with contextlib.suppress(SequencerError):
            admin.service(name).snapshot(wait_s=_ANSWERS_S_MAX)
            end = admin.leader().positions.commit
            wait_for(is_on_disk, clock=admin.environment.clock, timeout_s=_ANSWERS_S_MAX, every_s=0.01)

    def _record(self, result: bytes, leader: NodeStatus) -> None:
        """Make checked code the next version."""
        # The SDK loads slowly, and a cluster without a service does not need it.
        from sequencer.replay import ShadowReport

        code, shadow, start = msgspec.json.decode(result, type=tuple[CodeRecord, ShadowReport | None, int])
        versions = [one.version for one in leader.services if one.name == code.name]
        self._code = msgspec.structs.replace(code, version=max([self._code.version, *versions]) + 1)
        record_path(self._cluster.directory, self._service.machines).write_bytes(
            msgspec.json.encode(self._code)
        )
        self._retiring, self._replicas = self._retiring | self._replicas, {}
        if shadow is not None or start > 0:
            self._report(
                CodeReplayed(service=code.name, version=self._code.version, shadow=shadow, log_start=start)
            )

    def _client_schemas(self) -> list[int]:
        """Return the schemas to register for clients. Nothing releases a schema, so a doubtful one is left out."""
        inputs, named = self._code.inputs or {}, self._service.client_schemas
        for schema in named:
            if schema not in inputs:
                self._notify(
                    "not_handled", f"--client-schema {schema} has no effect: the code has no such input."
                )
        if named:
            return [schema for schema in inputs if schema in named]
        others = emitters(project_files(self._code.files))
        chosen = [schema for schema, name in inputs.items() if name not in others]
        for schema, name in inputs.items():
            if schema not in chosen:
                options = " ".join(f"--client-schema {one}" for one in (*chosen, schema))
                self._notify(
                    "left_to_service",
                    f"{name} is not registered for clients, because {others[name]} seems to emit it. If clients send "
                    f"it, restart with {options}.",
                )
        return chosen

    def _start(self, leader: NodeStatus) -> None:
        name, version, count = self._code.name, self._code.version, self._service.replicas
        first = (version - 1) * (_REPLICAS_MAX + 1) + 1
        schemas = [f"--client-schema={schema}" for schema in self._client_schemas()]
        options = [*schemas, f"--version={version}", f"--replicas={count}"]
        for replica in range(first, first + count):
            self._replicas[replica] = SupervisedProcess(
                self._cluster.start_replica(
                    self._service.machines, service=name, replica=replica, options=options
                )
            )
        self._report(ReplicasStarted(service=name, version=version, position=leader.positions.commit))

    def _promote(self, status: ServiceStatus) -> bool:
        """Take the next step towards the recorded version; return whether no step is left."""
        service, is_old = self._cluster.admin.service(status.name), status.version < self._code.version
        if status.until is not None:
            if status.down_s is not None and is_old:
                service.take_over(wait_s=0)
            return False
        if is_old:
            if self._replicas.keys() <= {one.replica for one in status.connected or ()}:
                service.force_promote(self._code.version, wait_s=0, discard_state=True)
            return False
        stop_all(one.process for one in self._retiring.values())
        for replica in self._retiring:
            folder = f"{status.name}-{replica // (_REPLICAS_MAX + 1) + 1}-{replica}"
            shutil.rmtree(self._cluster.directory / "services" / folder, ignore_errors=True)
        self._retiring = {}
        return True

    def _report_health(self, leader: NodeStatus) -> None:
        """Report each change of the service's health."""
        directory = self._cluster.directory
        options = "" if directory == DEFAULT_DIRECTORY else f" --dir {shlex.quote(str(directory))}"
        for health in judge_services(leader, options):
            news = (health.version, health.state)
            if health.name != self._code.name or news == self._reported:
                continue
            # A connected replica may not have registered its schemas yet.
            logs = (one.process.log.read_bytes() for one in self._replicas.values())
            if health.state == "up" and all(b"ready: " in log for log in logs):
                self._reported = news
                text = f"Version {health.version} of {health.name} answers, with {self._service.replicas} replicas."
                self._notify("serving", text)
            elif health.state in ("halted", "diverged"):
                self._reported = news
                self._notify(health.state, "\n".join(map(printable, health.lines())))

    def _notify(self, kind: NoticeKind, text: str) -> None:
        self._report(ServiceNotice(kind=kind, service=self._code.name, version=self._code.version, text=text))


def _check_code(data: Path, machines: Sequence[str], stopping: threading.Event) -> tuple[bytes, str]:
    """Return the output and the error of a replay; nothing after a stop request, because the user's code may hang."""
    command, pipe = (
        [sys.executable, "-m", "sequencer.local._code_check", str(data), *machines],
        subprocess.PIPE,
    )
    with subprocess.Popen(  # noqa: S603  # this package
        command, stdin=subprocess.DEVNULL, stdout=pipe, stderr=pipe, process_group=0
    ) as process:
        while not stopping.is_set():
            with contextlib.suppress(subprocess.TimeoutExpired):
                printed, error = process.communicate(timeout=_LOOK_EVERY_S)
                if process.returncode == 0:
                    return printed, ""
                return printed, error.decode(errors="replace").strip() or "The code has ended the process."
        process.kill()
    return b"", ""
