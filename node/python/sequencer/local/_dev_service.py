"""The service of `sequencer dev MODULE:CLASS`: its replicas, its live view, and new versions of its code.

Changed code becomes the next version. It computes its state from the start of the log, and is then promoted.
Invariant: a replica starts only while the files have the content that was recorded for its version.
"""

import contextlib
import shutil
import subprocess
import sys
import threading
from importlib.util import cache_from_source
from pathlib import Path

import msgspec

from sequencer._bodies import ABANDON, promote_body
from sequencer._printable import printable
from sequencer.cli.output import Output, print_json, print_text
from sequencer.cli.service.status import health_of
from sequencer.cli.service.target import ServiceAccess
from sequencer.cli.target import AdminAccess, ask_all, leader_of
from sequencer.errors import FailedError, RefusedError, RetryableError
from sequencer.local.code import CodeRecord, read_code_record, record_path
from sequencer.local.processes import NodeProcess, stop_all
from sequencer.local.project import emitters, project_files
from sequencer.node.status import NodeStatus, ServiceStatus
from sequencer.types import FrameKind

LOOK_EVERY_S = 0.2
REPLICAS_MAX = 9
_TASKS = (sys.executable, "-m", "sequencer.local._code_check")


class DevService:
    """See the module's description."""

    def __init__(
        self,
        directory: Path,
        machines: list[str],
        *,
        replicas: int,
        reload: bool,
        client_schemas: list[int],
        output: Output,
    ) -> None:
        self._directory, self._machines, self._count = directory, machines, replicas
        self._reload, self._output = reload, output
        self._named_schemas = client_schemas
        self._admin = AdminAccess(directory)
        self._code = read_code_record(directory, machines)
        self._replicas: list[NodeProcess] = []
        self._retiring: list[NodeProcess] = []
        self._view: subprocess.Popen[bytes] | None = None
        self._tried: dict[Path, object] | None = None
        self._reported: object = None

    def run(self, stopping: threading.Event) -> None:
        """Keep the service running until a stop request. An error requests the stop of the nodes too.

        Raises:
            FailedError: The code cannot run, and is not reloaded.
        """
        try:
            while not stopping.wait(LOOK_EVERY_S):
                leader = leader_of(ask_all(self._admin.clients()))
                if leader is not None and leader.status is not None:
                    # The next turn sees the state that an election or another command has left.
                    with contextlib.suppress(RetryableError, RefusedError):
                        self._turn(leader.status, stopping)
        finally:
            stopping.set()
            self._end_view()
            stop_all([*self._replicas, *self._retiring])

    def _turn(self, leader: NodeStatus, stopping: threading.Event) -> None:
        if not self._code.is_current() and (self._reload or not self._replicas):
            self._try_code(leader, stopping)
        if not self._replicas and self._code.is_current():
            self._start(leader)
        for one in self._replicas:
            if (how := one.poll()) is not None:
                self._say("replica_ended", f"Replica {one.node} has exited ({how}): {one.log_tail(1)}")
            if one.is_due() and self._code.is_current():
                one.restart()
        service = next((one for one in leader.services if one.name == self._code.name), None)
        if service is not None and self._replicas and self._promote(service):
            self._report(leader)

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
        printed, error = _check_code(self._directory, leader.node, self._machines, stopping)
        if error and not self._reload:
            raise FailedError(error)
        if error:
            self._say("rejected", f"{error}\nThis code does not run. Waiting for the next change.")
        elif printed:
            code, report = msgspec.json.decode(printed.splitlines()[-1], type=tuple[CodeRecord, str])
            versions = [
                max(one.version, self._code.version) for one in leader.services if one.name == code.name
            ]
            self._code = msgspec.structs.replace(code, version=max(versions, default=self._code.version) + 1)
            record_path(self._directory, self._machines).write_bytes(msgspec.json.encode(self._code))
            self._retiring, self._replicas = [*self._retiring, *self._replicas], []
            if report:
                self._say("replayed", report)

    def _client_schemas(self) -> list[int]:
        """Return the schemas to register for clients. Nothing releases a schema, so a doubtful one is left out."""
        inputs = self._code.inputs or {}
        for schema in self._named_schemas:
            if schema not in inputs:
                self._say(
                    "not_handled", f"--client-schema {schema} has no effect: the code has no such input."
                )
        if self._named_schemas:
            return [schema for schema in inputs if schema in self._named_schemas]
        others = emitters(project_files(self._code.files))
        chosen = [schema for schema, name in inputs.items() if name not in others]
        for schema, name in inputs.items():
            if schema not in chosen:
                options = " ".join(f"--client-schema {one}" for one in (*chosen, schema))
                self._say(
                    "left_to_service",
                    f"{name} is not registered for clients, because {others[name]} seems to emit it. If clients send "
                    f"it, restart with {options}.",
                )
        return chosen

    def _start(self, leader: NodeStatus) -> None:
        name, version = self._code.name, self._code.version
        first = (version - 1) * (REPLICAS_MAX + 1) + 1
        schemas = [f"--client-schema={schema}" for schema in self._client_schemas()]
        for replica in range(first, first + self._count):
            words = [
                *("service", "run", *self._machines, *schemas, f"--dir={self._directory}"),
                *(f"--version={version}", f"--replica={replica}", f"--replicas={self._count}"),
            ]
            self._replicas.append(NodeProcess.run(replica, words, self._directory / f"{name}-{replica}.log"))
        self._end_view()
        if self._output is Output.TEXT:
            command = [*_TASKS, "view", str(self._directory), str(leader.positions.commit), *self._machines]
            self._view = subprocess.Popen(command, stdin=subprocess.PIPE, process_group=0)  # noqa: S603  # this package

    def _promote(self, service: ServiceStatus) -> bool:
        """Take the next step towards the recorded version; return whether no step is left."""
        target = ServiceAccess(self._directory).target(service.name)
        if service.until is not None:
            if service.down_s is not None and service.version < self._code.version:
                target.send(FrameKind.OUTPUT_END, b"", Output.TEXT, sequence=ABANDON)
            return False
        if service.version < self._code.version:
            if {one.node for one in self._replicas} <= {one.replica for one in service.connected or ()}:
                target.send(FrameKind.PROMOTE, promote_body(version=self._code.version, at=0), Output.TEXT)
            return False
        stop_all(self._retiring)
        for one in self._retiring:
            version = one.node // (REPLICAS_MAX + 1) + 1
            shutil.rmtree(
                self._directory / "services" / f"{service.name}-{version}-{one.node}", ignore_errors=True
            )
        self._retiring = []
        return True

    def _report(self, leader: NodeStatus) -> None:
        """Print each change of the service's health."""
        for health in health_of(leader, self._admin):
            news = (health.version, health.state)
            if health.name == self._code.name and news != self._reported:
                # A connected replica may not have registered its schemas yet.
                if health.state == "up" and all(one.has_logged("ready: ") for one in self._replicas):
                    self._reported = news
                    self._say(
                        "serving",
                        f"Version {health.version} of {health.name} answers, with {self._count} replicas.",
                    )
                elif health.state in ("halted", "diverged"):
                    self._reported = news
                    self._say(health.state, "\n".join(map(printable, health.lines())))

    def _end_view(self) -> None:
        if self._view is not None:
            self._view.kill()
            self._view.communicate()

    def _say(self, event: str, text: str) -> None:
        if self._output is Output.JSON:
            print_json(
                {"event": event, "service": self._code.name, "version": self._code.version, "text": text}
            )
        else:
            print_text(*text.split("\n"))


def _check_code(
    directory: Path, node: int, machines: list[str], stopping: threading.Event
) -> tuple[str, str]:
    """Return the output and the error of a replay; nothing after a stop request, because the user's code may hang."""
    command, pipe = [*_TASKS, "check", str(directory), str(node), *machines], subprocess.PIPE
    with subprocess.Popen(  # noqa: S603  # this package
        command, stdin=subprocess.DEVNULL, stdout=pipe, stderr=pipe, text=True, process_group=0
    ) as process:
        while not stopping.is_set():
            with contextlib.suppress(subprocess.TimeoutExpired):
                printed, error = process.communicate(timeout=LOOK_EVERY_S)
                if process.returncode == 0:
                    return printed, ""
                return printed, error.strip() or "The code has ended the process."
        process.kill()
    return "", ""
