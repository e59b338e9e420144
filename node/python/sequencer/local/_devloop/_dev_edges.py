"""The gateways, readers and programs of `sequencer dev`. They have no versions: an edit restarts their processes."""

import contextlib
import os
import shutil
import signal
import socket
import string
from abc import ABC, abstractmethod
from collections.abc import Callable, Collection
from pathlib import Path
from typing import ClassVar

from sequencer._project import (
    EdgeEntry,
    HttpEntry,
    ProgramEntry,
    source_folders,
)
from sequencer._records._reader_records import reader_group
from sequencer._system import _paths
from sequencer._text._variables import expand_variables
from sequencer.errors import ConfigError, FailedError
from sequencer.hosting.imports import Sources, imported_sources, named_modules
from sequencer.local._devloop._dev_output import of_application, show_output
from sequencer.local._devloop._dev_service import advice_in
from sequencer.local._devloop._dev_settings import REPLICAS_MAX, RunOptions
from sequencer.local._devloop._dev_snapshots import delete_stored_snapshots, has_whole_log
from sequencer.local._restarts import SupervisedProcess
from sequencer.local._running import RunningCluster
from sequencer.local._toml_text import toml_text
from sequencer.local.code import digest_of, remove_bytecode
from sequencer.local.events import DevEvent, GatewayNotice, ProjectNotice, ProjectNoticeKind
from sequencer.local.processes import Process, stop_all
from sequencer.local.project import project_files
from sequencer.node.logs import has_event
from sequencer.node.reader_health import why_off
from sequencer.node.status import NodeStatus


class EdgeSupervisor[E: (EdgeEntry, HttpEntry, ProgramEntry)](ABC):
    """Starts the processes of one entry, and restarts them after an end or an edit.

    Attributes:
        entry: The caller replaces it when the list changes.
        files: Content of the files with which the processes have started.
    """

    kind: ClassVar[str]

    def __init__(
        self, cluster: RunningCluster, entry: E, options: RunOptions, report: Callable[[DevEvent], None]
    ) -> None:
        self.entry: E = entry
        self.files: dict[str, bytes] = {}
        self._cluster, self._options, self._report = cluster, options, report
        self._started: E | None = None
        self._processes: dict[str, SupervisedProcess] = {}
        self._active: str | None = None
        self._tried: object = None
        self._error = ""
        self._is_outdated = False
        self._must_wait = False

    @property
    def is_ready(self) -> bool:
        """Whether one process is active with the present code, or the cluster lets none be active."""
        is_troubled = self.has_failed or self.is_stopped
        return bool(self._processes) and not (self.is_starting or is_troubled or self._is_outdated)

    @property
    def is_inactive(self) -> bool:
        """Whether the cluster lets no process be active."""
        return self._must_wait

    @property
    def has_failed(self) -> bool:
        """Whether the entry waits for its developer."""
        return bool(self._error) or any(one.is_given_up for one in self._processes.values())

    @property
    def is_stopped(self) -> bool:
        """Whether the active process runs, but does no work until a person acts."""
        return False

    @property
    def is_starting(self) -> bool:
        """Whether processes run, of which none is active yet."""
        return bool(self._processes) and self._active is None and not (self._must_wait or self.has_failed)

    def look(self, leader: NodeStatus, *, may_be_edited: bool, held: Collection[str] | None) -> None:
        """Start the processes, or restart them if their entry or files have changed.

        Args:
            held: Files whose edits have to wait, because a service does not run with them; None for all.
        """
        if self._started is not None and not (may_be_edited or (self._is_outdated and not self._error)):
            return
        changed = [file for file, content in self.files.items() if _content(file) != content]
        # Broken code may import files that are not known yet, so an edit of any file of the project counts.
        is_retried = self.has_failed and self._tried != project_files(self.files)
        self._is_outdated = self.entry != self._started or bool(changed) or is_retried
        if not self._is_outdated:
            self._error = self._error if not self._processes else ""
        elif held is not None and (self._started is None or not any(file in held for file in changed)):
            self._replace(leader, changed)

    def turn(self, leader: NodeStatus) -> None:
        """Report what the processes have done, and restart those that have ended.

        Raises:
            FailedError: A process keeps ending soon after its start, and the options are strict.
        """
        must_wait = leader.retention.are_gateways_off and isinstance(self.entry, EdgeEntry)
        if must_wait and not self._must_wait:
            why, steps = why_off(leader.retention)
            advice = advice_in(self._cluster.directory, *steps)
            self._notify("inactive", f"{self._title('')} {why} {advice}")
        self._must_wait = must_wait
        for instance, one in self._processes.items():
            how = one.poll()
            self._read(instance, one.process, one.new_lines())
            if how is not None:
                self._active = None if self._active == instance else self._active
                text = f"{self._title(instance)} has exited ({how}){self._last_words(one.process, how)}"
                if one.is_given_up and self._options.is_strict:
                    raise FailedError(text)
                if one.is_given_up:
                    text += f"\nIt keeps exiting soon after its start. {self._options.next_step}"
                self._report_end(instance, one.process, text)
            if one.is_due:
                one.restart()

    def stop(self) -> None:
        """Stop the processes."""
        stop_all(one.process for one in self._processes.values())
        self._processes, self._active = {}, None

    def _replace(self, leader: NodeStatus, changed: list[str]) -> None:
        name, sources = self.entry.name, self._sources()
        self._tried = project_files(sources.files)
        if sources.error and self._processes:
            if self._error != sources.error:
                text = f"{sources.error}\n{self.kind} {name} goes on with its old code. {self._options.next_step}"
                self._notify("waiting", text)
            self._error = sources.error
            return
        if self._processes:
            cause = ", ".join(map(os.path.relpath, changed)) or "the project"
            self._notify("restarting", f"{self.kind} {name} restarts after the change of {cause}.")
        self.stop()
        remove_bytecode(sources.files)
        is_edited = self._started is not None
        self._started, self.files, self._error, self._is_outdated = self.entry, sources.files, "", False
        try:
            started = self._start(leader, is_edited=is_edited)
        except ConfigError as error:
            self._error = str(error)
            self._notify("waiting", f"{error}\n{self.kind} {name} does not run. {self._options.next_step}")
        else:
            self._processes = {instance: SupervisedProcess(one) for instance, one in started.items()}

    def _notify(self, kind: ProjectNoticeKind, text: str, pid: int = 0) -> None:
        self._report(ProjectNotice(kind=kind, name=self.entry.name, pid=pid, text=text))

    def _show(self, process: Process, lines: list[str]) -> None:
        show_output(self._report, self.entry.name, process, lines)

    def _title(self, instance: str) -> str:
        return f"{self.kind} {self.entry.name}" + (f"/{instance}" if instance else "")

    def _last_words(self, process: Process, how: str) -> str:
        return "."

    @abstractmethod
    def _sources(self) -> Sources: ...

    @abstractmethod
    def _start(self, leader: NodeStatus, *, is_edited: bool) -> dict[str, Process]: ...

    @abstractmethod
    def _read(self, instance: str, process: Process, lines: list[str]) -> None: ...

    @abstractmethod
    def _report_end(self, instance: str, process: Process, text: str) -> None: ...


class _ClassSupervisor(EdgeSupervisor[EdgeEntry]):
    """Instances of a class with a configuration, of which one is active."""

    @property
    def _instances(self) -> str:
        return string.ascii_lowercase[: self._options.instances]

    def _sources(self) -> Sources:
        sources = imported_sources(named_modules([self.entry.entrypoint])[:1])
        if isinstance(config := self.entry.config, str):
            sources.files[str(Path(config).absolute())] = _content(config)
        return sources

    def _config_options(self) -> list[str]:
        config = self.entry.config
        if isinstance(config, dict):
            file = self._cluster.directory / f"{self.entry.name}-config.toml"
            file.write_text(
                f"# A copy of `config` in [{self.entry.path}].\n{toml_text(config)}", encoding="utf-8"
            )
            config = str(file)
        return [] if config is None else [f"--config={config}"]

    def _activation(self, instance: str, process: Process, lines: list[str]) -> str:
        """Return a sentence if the lines say that the instance has become active."""
        if not any(has_event(line, "active") for line in lines):
            return ""
        self._active = instance
        return f"{self._title(instance)} is active, as process {process.pid}. Its log is {process.log}."


class GatewaySupervisor(_ClassSupervisor):
    """A group of gateways, which share their port."""

    kind = "Gateway"

    def _start(self, leader: NodeStatus, *, is_edited: bool) -> dict[str, Process]:
        group, options = self.entry.name, ["--share-port", *self._config_options()]
        # Like a new version of a service, new code computes its state from the log, if that is whole.
        record, digest = self._cluster.directory / f"{group}-code.txt", digest_of(sorted(self.files))
        is_changed = is_edited or _content(str(record)) != digest.encode()
        if is_changed and has_whole_log(leader):
            for name in string.ascii_lowercase[:REPLICAS_MAX]:
                shutil.rmtree(self._cluster.directory / "gateways" / f"{group}-{name}", ignore_errors=True)
            delete_stored_snapshots(self._cluster.directory, leader, reader_group(group))
        elif is_changed and _paths.exists(record):
            self._notify(
                "state_kept",
                f"Gateway {group} keeps the state of its previous code, because the log was trimmed or restored. To "
                "compute it again, raise its `state_version`.",
            )
        record.write_text(digest)
        options = [*options, "--no-check-code"]
        return {
            name: self._cluster.start_gateway(self.entry.entrypoint, group=group, name=name, options=options)
            for name in self._instances
        }

    def _read(self, instance: str, process: Process, lines: list[str]) -> None:
        if text := self._activation(instance, process, lines):
            self._report(GatewayNotice(kind="gateway_active", name=instance, pid=process.pid, text=text))
        if instance == self._active:
            self._show(process, of_application(lines))

    def _last_words(self, process: Process, how: str) -> str:
        return "." if how.startswith("SIG") else f":\n{process.log_tail(3)}"

    def _report_end(self, instance: str, process: Process, text: str) -> None:
        self._report(GatewayNotice(kind="gateway_ended", name=instance, pid=process.pid, text=text))


class ReaderSupervisor(_ClassSupervisor):
    """The instances of a reader. What its handlers print or log is shown."""

    kind = "Reader"
    _is_reported_stopped = False
    _has_logged_stop = False

    @property
    def is_stopped(self) -> bool:
        """Whether the reader has stopped with its present code."""
        return self._is_reported_stopped and self._has_logged_stop

    @property
    def is_starting(self) -> bool:
        """As for others. A new instance also inherits a stop, until its first attempt has a result."""
        is_trying = self._is_reported_stopped and not self._has_logged_stop and self._active is not None
        return super().is_starting or is_trying

    def turn(self, leader: NodeStatus) -> None:
        """As for others, and note the state that the reader has reported."""
        self._is_reported_stopped = any(
            (one.name, one.state) == (self.entry.name, "stopped") for one in leader.readers
        )
        super().turn(leader)
        self._has_logged_stop &= self._active is not None

    def _start(self, leader: NodeStatus, *, is_edited: bool) -> dict[str, Process]:
        entry, options = self.entry, self._config_options()
        return {
            one: self._cluster.start_reader(entry.entrypoint, name=entry.name, instance=one, options=options)
            for one in self._instances
        }

    def _read(self, instance: str, process: Process, lines: list[str]) -> None:
        if text := self._activation(instance, process, lines):
            self._has_logged_stop = False
            self._notify("reader_active", text, process.pid)
        self._has_logged_stop |= any(has_event(line, "stopped") for line in lines)
        self._show(process, of_application(lines))

    def _report_end(self, instance: str, process: Process, text: str) -> None:
        self._notify("reader_ended", text, process.pid)


class ProgramSupervisor(EdgeSupervisor[ProgramEntry]):
    """Runs a program, and shows its output. A program with a port counts as active only when it listens there."""

    kind = "Program"
    _port: int | None = None

    def _sources(self) -> Sources:
        return imported_sources(named_modules(self.entry.command))

    def _start(self, leader: NodeStatus, *, is_edited: bool) -> dict[str, Process]:
        entry = self.entry
        command = [expand_variables(word) for word in entry.command]
        variables = {name: expand_variables(value) for name, value in entry.env.items()}
        for folder in source_folders(Path.cwd()):
            sources = self._sources()
            modules = zip(sources.modules, sources.files, strict=True)
            if any(
                Path(file).is_relative_to(folder) and not name.startswith("src.") for name, file in modules
            ):
                before = variables.get("PYTHONPATH", os.environ.get("PYTHONPATH"))
                variables["PYTHONPATH"] = os.pathsep.join(filter(None, (before, folder)))
        port = None if entry.port is None else expand_variables(str(entry.port))
        if port is not None and not (port.isdecimal() and 0 < int(port) < 1 << 16):
            raise entry.error(f"{port!r} is no port. Write a number from 1 to 65535.")
        self._port = None if port is None else int(port)
        return {"": self._cluster.start_program(command, name=entry.name, variables=variables)}

    def _read(self, instance: str, process: Process, lines: list[str]) -> None:
        self._show(process, lines)
        if self._active is None and process.poll() is None and (self._port is None or _listens(self._port)):
            self._active = instance
            what = "has started" if self._port is None else f"listens on port {self._port}"
            self._notify("program_started", f"{self._title(instance)} {what}.", process.pid)

    def _report_end(self, instance: str, process: Process, text: str) -> None:
        # Its workers would keep the port.
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        self._notify("program_ended", text, process.pid)


def _content(file: str) -> bytes:
    try:
        return Path(file).read_bytes()
    except OSError:
        return b""


def _listens(port: int) -> bool:
    try:
        socket.create_connection(("localhost", port), timeout=0.2).close()
    except OSError:
        return False
    return True
