"""Runs FIX gateways on a real cluster: nodes, a replica of `desk.py`, and gateways with `mapping.py`."""

import contextlib
import json
import sys
from collections.abc import Iterator, Mapping, Sequence
from http.client import HTTPConnection
from pathlib import Path
from typing import Self

from sequencer.local.setup import free_ports
from support.fix import jars
from support.fix.desk import PLACE
from support.fix.quickfix import Terms, tls_settings
from support.fix.wire import ACCEPTOR
from support.processes.cluster import Cluster
from support.processes.dev_cluster import wait_for
from support.processes.gateways import GatewayProcess
from support.processes.services import ReplicaProcess

GATEWAY = "support.fix.mapping:DeskGateway"
GROUP = "fix"
UNTIMED = {"confirm_every_s": 3600}
"""For a test that counts messages: no TestRequest depends on its speed."""


def counterparties(*sessions: Terms, **settings: object) -> dict[str, dict[str, object]]:
    """Return a gateway's settings for these sessions. Name and account of each are its CompID in lower case."""
    return {
        terms.comp_id.lower(): {
            "comp_id": terms.comp_id,
            "version": terms.version,
            "dictionary": [str(path) for path in jars.dictionaries(terms.version)],
            "username": terms.username,
            "password": terms.password or None,
            **settings,
        }
        for terms in sessions
    }


class Venue:
    """A replica and a group of gateways on a running cluster. Each gateway has a port and a file of its own.

    Args:
        counterparties: Settings by the name of the counterparty; see the function of that name.
        names: The gateways to start. The first becomes active.
        options: Further options of all gateways, such as `--relay-host`.
        settings: Further top-level settings, such as `tls`.
        stores: Options that name object stores, for the replica and the gateways.
        pythons: Interpreters of other builds, by the name of the gateway.
        ports: FIX ports by the name of the gateway; by default free ones.

    Attributes:
        gateways: The processes by their names.
        ports: FIX port of each gateway.
    """

    def __init__(
        self,
        cluster: Cluster,
        counterparties: Mapping[str, Mapping[str, object]],
        *,
        names: Sequence[str] = ("a", "b"),
        gateway: str = GATEWAY,
        machine: str = "support.fix.desk:Desk",
        options: Sequence[str] = (),
        settings: Mapping[str, object] | None = None,
        stores: Sequence[str] = (),
        ports: Mapping[str, int] | None = None,
        pythons: Mapping[str, str | Path] | None = None,
    ) -> None:
        self._pythons = pythons or {}
        self.cluster, self._machine = cluster, machine
        self.counterparties = {name: dict(terms) for name, terms in counterparties.items()}
        self.gateways: dict[str, GatewayProcess] = {}
        self.ports = dict(zip(names, free_ports(len(names)), strict=True)) | dict(ports or {})
        self._names, self._gateway, self._stores = names, gateway, stores
        self._options = [*options, *stores]
        self.settings = dict(settings or {})
        self._probes: dict[str, int] = {}
        self._stack = contextlib.ExitStack()

    def __enter__(self) -> Self:
        with self._stack as stack:
            self.replica = stack.enter_context(
                ReplicaProcess(
                    self.cluster, "desk", 0, *self._stores, machine=self._machine, schemas=(PLACE,)
                )
            )
            self.start(self._names[0], gateway=self._gateway)
            self.replica.wait_until_ready()
            self.gateways[self._names[0]].wait_until_in_line()
            self.active()
            for name in self._names[1:]:
                self.start(name, gateway=self._gateway).wait_until_in_line()
            self._stack = stack.pop_all()
        return self

    def __exit__(self, _kind: object, error: BaseException | None, _trace: object) -> None:
        self._stack.close()
        for name, gateway in self.gateways.items() if error else ():
            error.add_note(f"Gateway {name} logged at last:\n{gateway.text()[-3000:]}")

    def start(self, name: str, *options: str, gateway: str = GATEWAY) -> GatewayProcess:
        """Start a gateway, without waiting for it. A name that was used before keeps its port and its files."""
        port, self._probes[name] = free_ports(2)
        self.ports.setdefault(name, port)
        given = ["--config", str(self._write(name)), "--metrics", f"127.0.0.1:{self._probes[name]}"]
        given += ["--lifeline", f"{self.cluster.directory}/lifeline-*", *self._options, *options]
        self.gateways[name] = self._stack.enter_context(
            GatewayProcess(
                self.cluster, gateway, GROUP, name, *given, python=self._pythons.get(name, sys.executable)
            )
        )
        return self.gateways[name]

    def restart(self, gateway: GatewayProcess) -> None:
        """Start a gateway again after it has exited, and wait until it can take the role."""
        count = gateway.session_count()
        gateway.again()
        gateway.wait_until_in_line(count + 1)

    def rewrite(self) -> None:
        """Write the files of all gateways again, after a change of `counterparties` or `settings`."""
        for name in self.gateways:
            self._write(name)

    def active(self) -> GatewayProcess:
        """Wait until a gateway is active, and return it."""

        def look() -> GatewayProcess | None:
            for name, gateway in self.gateways.items():
                with contextlib.suppress(OSError):
                    if (
                        gateway.process.poll() is None
                        and json.loads(self.probe(name, "/role"))["state"] == "active"
                    ):
                        return gateway
            return None

        return wait_for(look, "an active gateway")

    @property
    def port(self) -> int:
        """Return the FIX port of the active gateway."""
        return self.ports[self.active().name]

    def probe(self, name: str, path: str) -> str:
        """Return the text of a gateway's `/metrics`, `/role` or another probe."""
        with contextlib.closing(HTTPConnection("127.0.0.1", self._probes[name], timeout=10)) as connection:
            connection.request("GET", path)
            return connection.getresponse().read().decode().strip()

    def _write(self, name: str) -> Path:
        lines = _toml({"port": self.ports[name], "comp_id": ACCEPTOR, **self.settings})
        for counterparty, settings in self.counterparties.items():
            lines += [f"[counterparties.{json.dumps(counterparty)}]", *_toml(settings)]
        path = self.cluster.directory / f"{GROUP}-{name}.toml"
        path.with_suffix(".new").write_text("\n".join(lines) + "\n", encoding="utf-8")
        return path.with_suffix(".new").replace(path)


def mutual_tls(directory: Path) -> tuple[dict, dict]:
    """Issue certificates for both sides, and return the `settings` of a `Venue` and the `tls` of an `Initiator`."""
    # Most tests do not need these slow imports.
    from support.processes.secure_cluster import Certificates

    certificates = Certificates(directory)
    server, client = Path(certificates.write("desk")), Path(certificates.write("trader"))
    files = {"certificate": "tls.crt", "key": "tls.key", "client_ca": "ca.crt"}
    theirs = tls_settings(directory / "java", client / "ca.crt", client / "tls.crt", client / "tls.key")
    return {"tls": {key: str(server / name) for key, name in files.items()}}, theirs


def cluster_with_lifelines(directory: Path, **options: object) -> Cluster:
    """Return a cluster whose nodes see at once that a gateway of a `Venue` has died."""
    return Cluster(
        directory, wrap=lambda node: ["env", f"SEQUENCER_LIFELINE={directory}/lifeline-{node}"], **options
    )


@contextlib.contextmanager
def run_venue(
    directory: Path,
    counterparties: Mapping[str, Mapping[str, object]],
    *,
    nodes: int = 3,
    version=None,
    **options,
) -> Iterator[Venue]:
    """Run a new cluster with a `Venue`."""
    with (
        cluster_with_lifelines(directory, nodes=nodes, version=version) as cluster,
        Venue(cluster, counterparties, **options) as venue,
    ):
        yield venue


def _toml(settings: Mapping[str, object]) -> list[str]:
    return [
        f"{key} = {{ {', '.join(_toml(value))} }}"
        if isinstance(value, Mapping)
        else f"{key} = {json.dumps(value)}"
        for key, value in settings.items()
        if value is not None
    ]
