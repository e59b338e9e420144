"""The HTTP gateways of `sequencer dev`."""

import contextlib

from sequencer._project import HttpEntry, read_project, read_types
from sequencer.errors import ConfigError
from sequencer.hosting.imports import Sources, imported_sources, named_modules
from sequencer.local._devloop._dev_edges import EdgeSupervisor
from sequencer.local.processes import Process
from sequencer.node.logs import has_event, read_fields
from sequencer.node.status import NodeStatus


class HttpSupervisor(EdgeSupervisor[HttpEntry]):
    """Runs one process of a gateway, which takes names as tokens."""

    kind = "HTTP gateway"

    def _sources(self) -> Sources:
        names = []
        # The gateway reports a list that cannot be read.
        with contextlib.suppress(ConfigError):
            names += [one for service in read_project().services for one in service.entrypoints]
            names += read_types()
        return imported_sources(named_modules(names))

    def _start(self, leader: NodeStatus, *, is_edited: bool) -> dict[str, Process]:
        return {"": self._cluster._start_http(self.entry.name)}

    def _read(self, instance: str, process: Process, lines: list[str]) -> None:
        for line in lines:
            fields = read_fields(line)
            if not has_event(line, "listening"):
                # The access log stays in the file: under load, it would bury all other lines.
                if "duration_us" not in fields:
                    self._show(process, [line])
                continue
            self._active, port, wanted = instance, int(fields["port"]), int(fields["wanted"])
            text = f"{self._title(instance)} listens at http://127.0.0.1:{port}"
            text += "" if wanted in (port, 0) else f", because port {wanted} is in use"
            self._notify(
                "program_started", f"{text}. Try it at /docs, with any name as the token.", process.pid
            )

    def _report_end(self, instance: str, process: Process, text: str) -> None:
        self._notify("program_ended", text, process.pid)
