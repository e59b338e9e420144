"""The gateways of `sequencer dev --gateway MODULE:CLASS`: an active and a warm one, which share their port."""

import re
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from sequencer.errors import FailedError
from sequencer.local._restarts import SupervisedProcess
from sequencer.local._running import RunningCluster
from sequencer.local.events import DevEvent, GatewayNotice

_NAMES: Final = ("a", "b")
_PROMOTED: Final = re.compile(rb'message(=|": ?")active[ "]')
"""Matches both formats of the log."""


@dataclass(frozen=True, kw_only=True)
class DevGateway:
    """The group of gateways that `run_dev` runs from the code in the current directory.

    Attributes:
        gateway: Its class, as `module:Class`. The group has the name of the class, in lower case.
        config: TOML file for the class.
    """

    gateway: str
    config: Path | None = None


class GatewaySupervisor:
    """Starts both gateways, restarts them, and reports which one is active."""

    def __init__(
        self, cluster: RunningCluster, wanted: DevGateway, report: Callable[[DevEvent], None]
    ) -> None:
        self._cluster, self._wanted, self._report = cluster, wanted, report
        self._group = wanted.gateway.rpartition(":")[2].lower()
        self._gateways: dict[str, SupervisedProcess] = {}
        self._read: dict[str, int] = {}

    def turn(self) -> None:
        """Act on what has happened since the last call. The first call starts the gateways.

        Raises:
            FailedError: A gateway keeps ending soon after its start.
        """
        if not self._gateways:
            self._start()
        for name, one in self._gateways.items():
            process, title = one.process, f"Gateway {self._group}/{name}"
            if _PROMOTED.search(self._new_lines(name, process.log)):
                text = f"{title} is active, as process {process.pid}. Its log is {process.log}."
                self._report(GatewayNotice(kind="gateway_active", name=name, pid=process.pid, text=text))
            if (how := one.poll()) is not None:
                text = f"{title} has exited ({how})"
                text += "." if how.startswith("SIG") else f":\n{process.log_tail(3)}"
                if one.is_given_up:
                    raise FailedError(text)
                self._report(GatewayNotice(kind="gateway_ended", name=name, pid=process.pid, text=text))
            if one.is_due:
                one.restart()

    def _start(self) -> None:
        config = self._wanted.config
        options = ["--share-port", *([] if config is None else [f"--config={config}"])]
        for name in _NAMES:
            process = self._cluster.start_gateway(
                self._wanted.gateway, group=self._group, name=name, options=options
            )
            self._gateways[name] = SupervisedProcess(process)
            # The log may contain an earlier run. The new process has not even imported its modules yet.
            self._read[name] = process.log.stat().st_size

    def _new_lines(self, name: str, log: Path) -> bytes:
        with log.open("rb") as file:
            file.seek(self._read[name])
            lines, end, _ = file.read().rpartition(b"\n")
        self._read[name] += len(lines) + len(end)
        return lines
