"""Keeps the entries of a project's list running, for `sequencer dev`.

Each turn compares the list and the files with what runs:

1. Services and readers are announced before any of them starts, so none misses a message of another.
2. Changed services are checked. New replicas wait for all checks, because the code of all services decides which
   schemas belong to clients.
3. Gateways, readers and programs start or restart once each service answers or has failed.

A check that hangs delays the others only for a limited time, and an entry that fails stops no other one.
"""

import contextlib
import os
import threading
import time
from collections.abc import Callable
from typing import Any, Final

from sequencer._problems import Step
from sequencer._project import PROJECT_FILE, EdgeEntry, HttpEntry, ProgramEntry, Project, read_project
from sequencer.errors import ConfigError, RefusedError, RejectedError, RetryableError
from sequencer.local._devloop._dev_edges import (
    EdgeSupervisor,
    GatewaySupervisor,
    ProgramSupervisor,
    ReaderSupervisor,
)
from sequencer.local._devloop._dev_http import HttpSupervisor
from sequencer.local._devloop._dev_schemas import SchemaKeeper
from sequencer.local._devloop._dev_service import ServiceSupervisor, advice_in
from sequencer.local._devloop._dev_settings import RunOptions
from sequencer.local._running import RunningCluster
from sequencer.local.events import DevEvent, ProjectNotice, ProjectNoticeKind
from sequencer.node.status import NodeStatus

_LOOK_EVERY_S: Final = 0.2
_CHECK_PATIENCE_S: Final = 20.0
_START_PATIENCE_S: Final = 40.0
"""Longest waits of the others for the check of a service, and for its first answer."""


class ProjectSupervisor:
    """See the module's description."""

    def __init__(
        self,
        cluster: RunningCluster,
        project: Project,
        options: RunOptions,
        report: Callable[[DevEvent], None],
    ) -> None:
        self._cluster, self._options, self._report = cluster, options, report
        self._project = project
        self._services: dict[str, ServiceSupervisor] = {}
        self._edges: dict[str, EdgeSupervisor[Any]] = {}
        self._schemas = SchemaKeeper(cluster, options, report)
        self._left_out: set[str] = set()
        self._is_announced = False
        self._list_error = ""
        self._settled_s = time.monotonic()
        self._reported: ProjectNotice | None = None

    def run(self, stopping: threading.Event) -> None:
        """Keep the project running until a stop request. An error requests the stop of the nodes too.

        Raises:
            FailedError: Code cannot run, and the options are strict.
        """
        try:
            # `watchfiles` loads slowly, and a cluster without a project does not need it.
            from sequencer.local._project_watch import ProjectWatch

            self._follow(self._project)
            with contextlib.closing(ProjectWatch(_LOOK_EVERY_S)) as watch:
                may_be_edited = False
                while not stopping.is_set():
                    if (leader := self._cluster.leader()) is not None:
                        # The next turn sees the state that an election or another command has left.
                        with contextlib.suppress(RetryableError, RefusedError):
                            self._turn(leader, may_be_edited=may_be_edited)
                            may_be_edited = False
                    if self._options.reload:
                        may_be_edited |= watch.wait(self._files())
                    else:
                        stopping.wait(_LOOK_EVERY_S)
        finally:
            stopping.set()
            for service in self._services.values():
                service.cancel_check()

    def _files(self) -> list[str]:
        files = {file for one in self._services.values() for file in one.code.files}
        return sorted(files.union(*(one.files for one in self._edges.values())))

    def _turn(self, leader: NodeStatus, *, may_be_edited: bool) -> None:
        if may_be_edited and self._options.is_listed:
            self._read_list()
        if not self._is_announced:
            self._announce()
        services = list(self._services.values())
        for service in services:
            service.look(leader, may_be_edited=may_be_edited)
        for service in services:
            service.record(leader, {one.code.name: one.newest for one in services if one is not service})
        is_checking = any(
            one.checking_s is not None and one.checking_s < _CHECK_PATIENCE_S for one in services
        )
        chosen = {} if is_checking else self._schemas.settle(services)
        for service in services:
            with contextlib.suppress(RetryableError, RefusedError):
                service.turn(leader, chosen.get(service.code.name))
        held = self._held_files()
        for edge in self._edges.values():
            edge.look(leader, may_be_edited=may_be_edited, held=held)
            edge.turn(leader)
        if self._options.is_listed:
            self._report_readiness()

    def _held_files(self) -> set[str] | None:
        """Return the files with which a service does not run; None while services are about to answer."""
        services = self._services.values()
        if all(one.is_steady for one in services):
            self._settled_s = time.monotonic()
        elif time.monotonic() - self._settled_s < _START_PATIENCE_S:
            return None
        return {file for one in services if one.is_rejected for file in one.code.files}

    def _read_list(self) -> None:
        try:
            project = read_project()
        except ConfigError as error:
            if self._list_error != str(error):
                self._notify(
                    "list_rejected", f"{error}\nThe previous list stays. Waiting for the next change."
                )
            self._list_error = str(error)
            return
        self._list_error = ""
        # An editor may empty the file for a moment before it writes it.
        if project != self._project and project.entries:
            self._project = project
            self._follow(project)

    def _follow(self, project: Project) -> None:
        """Create, update and stop supervisors, so that there is one for each entry."""
        shared = (self._options, self._report)
        wanted: dict[str, tuple[type[EdgeSupervisor[Any]], EdgeEntry | HttpEntry | ProgramEntry]] = {
            **{one.name: (GatewaySupervisor, one) for one in project.gateways},
            **{one.name: (ReaderSupervisor, one) for one in project.readers if self._has_needs(one)},
            **{one.name: (ProgramSupervisor, one) for one in project.programs if self._has_needs(one)},
            **{one.name: (HttpSupervisor, one) for one in project.http},
        }
        for name, edge in list(self._edges.items()):
            if name not in wanted or not isinstance(edge, wanted[name][0]):
                self._edges.pop(name).stop()
                self._report_removal(edge.kind, name)
        for name in sorted(self._services.keys() - {one.name for one in project.services}):
            self._services.pop(name).stop()
            self._report_removal("Service", name)
        for one in project.services:
            if one.name not in self._services:
                self._services[one.name] = ServiceSupervisor(self._cluster, one, *shared)
            self._services[one.name].entry = one
        for name, (supervisor, entry) in wanted.items():
            if name not in self._edges:
                self._edges[name] = supervisor(self._cluster, entry, *shared)
            self._edges[name].entry = entry
        self._is_announced = not self._options.is_listed

    def _has_needs(self, entry: EdgeEntry | ProgramEntry) -> bool:
        missing = [name for name in entry.needs if not os.environ.get(name)]
        if missing and entry.name not in self._left_out:
            self._left_out.add(entry.name)
            self._notify(
                "left_out", f"{entry.name} is left out. To run it, set {', '.join(missing)}.", entry.name
            )
        return not missing

    def _announce(self) -> None:
        readers = [name for name, one in self._edges.items() if isinstance(one, ReaderSupervisor)]
        try:
            if self._services or readers:
                self._cluster.admin.expect(services=[*self._services], readers=readers)
        except RejectedError as error:
            self._notify(
                "not_announced", f"{error}\nEach service misses the messages before its own first start."
            )
        self._is_announced = True

    def _report_removal(self, kind: str, name: str) -> None:
        text = f"{kind} {name} has left the list in {PROJECT_FILE}, and is stopped."
        purpose = "It continues if you list it again. To remove it from the cluster"
        steps = {
            "Service": Step(purpose, "service delete", (name,)),
            "Reader": Step(purpose, "reader delete", (name,)),
        }
        if kind in steps:
            text += f" {advice_in(self._cluster.directory, steps[kind])}"
        self._notify("removed", text, name)

    def _report_readiness(self) -> None:
        """Report the state of the whole project each time that it has settled."""
        parts: dict[str, ServiceSupervisor | EdgeSupervisor[Any]] = {**self._services, **self._edges}
        blocked = [one for one in self._services.values() if self._schemas.blocks(one)]
        stopped = [one for one in self._edges.values() if one.is_stopped]
        failed = [name for name, one in parts.items() if one.has_failed or one in (*blocked, *stopped)]
        is_settled = all(one.is_steady for one in self._services.values())
        if failed and is_settled and not any(one.is_starting for one in self._edges.values()):
            notice = ProjectNotice(
                kind="not_ready", text=f"Not ready: {', '.join(failed)}. The rest goes on."
            )
        elif all(one.is_ready for one in parts.values()) and not self._schemas.is_releasing:
            off = [name for name, one in self._edges.items() if one.is_inactive]
            text = f"Ready: {', '.join(name for name in parts if name not in off) or 'the nodes'}."
            text += f" Inactive: {', '.join(off)}." if off else ""
            notice = ProjectNotice(kind="ready", text=f"{text} Ctrl-C stops the cluster.")
        else:
            self._reported = None
            return
        if notice != self._reported:
            self._report(notice)
        self._reported = notice

    def _notify(self, kind: ProjectNoticeKind, text: str, name: str = "") -> None:
        self._report(ProjectNotice(kind=kind, name=name, text=text))
