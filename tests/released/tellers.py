"""Starts the gateways of one group as processes of any build, and reads their records."""

import json
from typing import Any

from released.build import Build
from released.mixed_cluster import JsonLines, MixedCluster
from support.processes.dev_cluster import wait_for
from support.processes.gateways import GatewayProcess

GROUP = "tellers"


class Tellers:
    """The gateways of one group, and the file that they all write to."""

    def __init__(self, cluster: MixedCluster) -> None:
        self._cluster = cluster
        said = cluster.directory / f"{GROUP}.jsonl"
        self._lines = JsonLines(said)
        self._config = cluster.directory / f"{GROUP}.toml"
        self._config.write_text(f"said = {json.dumps(str(said))}\n", encoding="utf-8")

    def start(self, build: Build, name: str, *more: str) -> GatewayProcess:
        """Start a gateway, with `more` options."""
        options = ("--config", str(self._config), "--snapshot-mib", "0.05")
        return GatewayProcess(
            self._cluster, "released.bank:Teller", GROUP, name, *options, *more, python=build.python
        )

    def lines(self, what: str) -> list[dict[str, Any]]:
        """Return the recorded lines of one kind."""
        return self._lines.of(what)

    def wait_until_active(self, gateway: GatewayProcess, answers: int = 20) -> None:
        """Wait until a gateway has recorded `answers` more replies."""

        def count() -> int:
            return sum(1 for line in self.lines("paid") if line["pid"] == gateway.process.pid)

        before = count()
        wait_for(lambda: count() >= before + answers or None, f"answers at the gateway {gateway.name}")

    def check(self) -> None:
        """Check that each reply was recorded at most once, in order, and never by a gateway that had been replaced."""
        paid = self.lines("paid")
        for name in ("epoch", "number"):
            values = [line[name] for line in paid]
            assert values == sorted(values), f"the {name}s of answers go back"
        assert len({line["number"] for line in paid}) == len(paid)
        assert not self.lines("refused")
