"""A system as a user runs it without Kubernetes: members, an archiver, the service `accounts`, and a gateway.

Each process has a directory of its own, like a host, and is started by a command line in a shell. The members trim
their log, so the store is needed.
"""

import json
import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, Self
from unittest.mock import patch
from uuid import UUID, uuid4

import msgspec
from sequencer.admin import Admin, Connection
from sequencer.backup import LogArchive
from sequencer.errors import SequencerError
from sequencer.local.setup import free_ports
from sequencer.node.config import Durability, Founder, NodeConfig, PeerAddress, Timing
from sequencer.node.config_file import config_to_toml
from sequencer.object_store import ObjectStore, new_key
from sequencer.types import FrameKind
from support.processes.cluster import SMALL
from support.processes.dev_cluster import WAIT_S, wait_for
from support.processes.probes import free_address, read_json
from support.processes.readiness import wait_for_replica

TESTS = Path(__file__).parents[2]
CODE = (TESTS.parent / "examples/accounts/accounts.py").read_text(encoding="utf-8")
_LIMITS = msgspec.structs.replace(SMALL, retain_bytes=1 << 16, snapshot_every_bytes=1 << 17)
_ARCHIVER = "sequencer backup archiver --delay 0.1 --report-mib 0.01"
_REPLICA = "sequencer service accounts:Accounts --client-schema 101 --state state"
_GATEWAY = (
    "sequencer gateway support.machines.statements:Statements --group statements --name one --state state"
)


class Site:
    """The processes, the administrator's shell, and the books that the clients expect.

    Attributes:
        variables: Variables of the shell, which each process gets at its start.
        members: Configuration of each member, by its id.
        addresses: IP address of each member that does not listen on loopback, by its id.
        probes: Metrics address of each program, by its host.
        cents: Sum of the deposits that the log must contain.
        version: Version of the service that answers.
        timing: Timing of the members that are configured from now on.
    """

    timing = Timing()

    def __init__(self, folder: Path, durability: Durability = Durability.MEMORY) -> None:
        self._durability = durability
        self.folder = folder
        self.variables = {"SEQUENCER_STORE": (folder / "store").as_uri(), "SEQUENCER_STORE_KEY": new_key()}
        self.members: dict[int, NodeConfig] = {}
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        self.cents, self.version = 0, 1
        self.cluster = ""
        self.addresses: dict[int, str] = {}
        self.probes: dict[str, str] = {}

    def __enter__(self) -> Self:
        return self

    def __exit__(self, _kind: object, error: BaseException | None, _trace: object) -> None:
        self.stop(*self.processes, how=signal.SIGKILL)
        for log in sorted(self.folder.glob("*.log")) if error is not None else ():
            error.add_note(f"{log.name}: {log.read_text(encoding='utf-8')[-1200:]}")

    # Hosts and their processes.

    def run(self, command: str, host: str = "laptop") -> subprocess.CompletedProcess[str]:
        """Run a command in the administrator's shell. A variable that it exports stays."""
        name = command.removeprefix("export ").partition("=")[0] if command.startswith("export ") else ""
        done = subprocess.run(
            ["bash", "-euc", f"{command}; printenv {name}" if name else command],
            cwd=self.host(host),
            env=self._environment(),
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            check=False,
            timeout=2 * WAIT_S,
        )
        if name:
            self.variables[name] = done.stdout.strip()
        return done

    def host(self, name: str) -> Path:
        """Return the directory of a host, which has the code of the service."""
        if not (path := self.folder / name).exists():
            path.mkdir()
            (path / "accounts.py").write_text(CODE, encoding="utf-8")
        return path

    def start(self, host: str, command: str) -> None:
        """Start the process of a host."""
        assert host not in self.processes
        with (self.folder / f"{host}.log").open("wb") as log:
            self.processes[host] = subprocess.Popen(
                ["bash", "-euc", f"exec {command} --stop-with-stdin"],
                cwd=self.host(host),
                env=self._environment(),
                stdin=subprocess.PIPE,
                stdout=log,
                stderr=log,
            )

    def stop(self, *hosts: str, how: signal.Signals = signal.SIGTERM) -> None:
        """End the processes of some hosts."""
        ending = [self.processes.pop(host) for host in hosts]
        for process in ending:
            process.send_signal(how)
        for process in ending:
            process.communicate(timeout=WAIT_S)

    def lose(self, *hosts: str) -> None:
        """Kill the processes of some hosts, and delete their disks."""
        self.stop(*(host for host in hosts if host in self.processes), how=signal.SIGKILL)
        for host in hosts:
            shutil.rmtree(self.folder / host)

    def wait_for_page(self, host: str, path: str, is_met: Callable[[dict[str, Any]], object]) -> None:
        """Wait until a page of JSON of the program on a host meets a condition."""

        def look() -> bool:
            assert self.processes[host].poll() is None, f"{host} has ended"
            return bool((page := read_json(self.probes[host], path)) and is_met(page))

        wait_for(look, f"{path} of {host}")

    # The members.

    @property
    def nodes(self) -> list[str]:
        """Hosts of the members."""
        return [f"node-{member}" for member in self.members]

    @property
    def admin(self) -> Admin:
        """Administrator of the present members."""
        return Admin(Connection(admin_endpoints=[one.admin for one in self.members.values()]))

    def found(self, members: int) -> None:
        """Start a new cluster, and wait for its leader."""
        self.configure_cluster(members)
        self.start_members("sequencer node --config node.toml --init")
        self.wait_for_leader()

    def wait_for_leader(self) -> None:
        """Wait until the members have a leader."""
        _retry(self.admin.leader)

    def configure_cluster(self, members: int) -> None:
        """Write the configurations of a new cluster, on empty hosts."""
        self.cluster, self.members = str(uuid4()), {}
        founders = tuple(Founder(id=member, data=uuid4()) for member in range(1, members + 1))
        for one in founders:
            self.add_member(one.id, one.data, founders)

    def add_member(
        self, member: int, data: UUID, founders: tuple[Founder, ...] = (), admin: str = ""
    ) -> None:
        """Choose addresses for a member, and write the configurations of all."""
        listen, free = (f"{self.addresses.get(member, '127.0.0.1')}:{port}" for port in free_ports(2))
        shutil.rmtree(self.host(f"node-{member}"))
        self.members[member] = NodeConfig(
            cluster=UUID(self.cluster),
            node=member,
            data=data,
            directory="data",
            listen=listen,
            admin=admin or free,
            insecure=True,
            durability=self._durability,
            founders=founders,
            limits=_LIMITS,
            timing=self.timing,
        )
        peers = tuple(
            PeerAddress(id=one.node, address=one.listen, admin=one.admin) for one in self.members.values()
        )
        for host, config in zip(self.nodes, self.members.values(), strict=True):
            text = config_to_toml(msgspec.structs.replace(config, peers=peers))
            (self.host(host) / "node.toml").write_text(text, encoding="utf-8")

    def start_members(self, command: str) -> None:
        """Start all members."""
        for host in self.nodes:
            self.start(host, command)

    def trim(self, position: int) -> None:
        """Publish until the members have trimmed their log beyond a position."""
        admin = self.admin
        with admin.connection.client() as client, client.open_session("filler") as session:

            def look() -> bool | None:
                session.publish_many([bytes(1000)] * 50)
                return all(one.positions.start > position for one in admin.status().statuses) or None

            wait_for(look, "a trim")

    # The programs.

    def start_program(self, host: str, options: str = "") -> None:
        """Start one program."""
        commands = {
            "archiver": _ARCHIVER,
            "replica": f"{_REPLICA} --version {self.version}",
            "gateway": _GATEWAY,
        }
        self.probes[host] = free_address()
        self.start(host, f"{commands[host]} --metrics {self.probes[host]} {options}")

    def start_programs(
        self, hosts: Sequence[str] = ("archiver", "replica", "gateway"), options: str = ""
    ) -> None:
        """Start some of the programs, and wait until they work."""
        for host in hosts:
            self.start_program(host, options)
        if "archiver" in hosts:
            self.wait_for_page(
                "archiver", "/v1/backup", lambda page: any(one["position"] for one in page["stores"])
            )
        if "replica" in hosts:
            self.wait_for_replica("replica")
        if "gateway" in hosts:
            self.wait_for_page("gateway", "/role", lambda page: page["sessions"])

    def wait_for_replica(self, host: str, number: int = 0) -> None:
        """Wait until the replica of a host is ready."""
        wait_for_replica(self.admin.leader_endpoint, "accounts", number, self.processes[host].poll)

    def restart(self, *hosts: str, options: str = "") -> None:
        """Restart programs one after another, with the present variables."""
        for host in hosts:
            self.stop(host)
            self.start_programs([host], options)

    # The books.

    def balance(self, cents: int) -> tuple[int, int]:
        """Book a deposit; return its position, and the balance in the answer."""
        payload = msgspec.msgpack.encode({"account": "ann", "cents": cents})
        with self.admin.connection.client() as client, client.open_session("teller") as session:
            position = session.publish(payload, schema_id=101, schema_version=1)
            with client.subscribe(position, kinds=[FrameKind.OUTPUT]) as frames:
                answer = next(frame for frame in frames if frame.cause == position)
        self.cents += cents
        return position, msgspec.msgpack.decode(answer.payload)["cents"]

    def deposit(self, cents: int) -> int:
        """Book a deposit, check the balance, and return its position."""
        position, balance = self.balance(cents)
        assert balance == self.cents
        return position

    def statement(self) -> list[Any]:
        """Wait until the gateway is active with the right sum, and return the restores that it was told of."""
        (path := self.host("gateway") / "statement.json").unlink(missing_ok=True)

        def look() -> list[Any] | None:
            cents, restores = json.loads(path.read_text(encoding="utf-8")) if path.exists() else (None, None)
            return restores if cents == self.cents else None

        return wait_for(look, f"a statement of {self.cents} cents")

    def wait_until_stored(self, position: int) -> None:
        """Wait until each store has the frame at a position."""
        with patch.dict(os.environ, self.variables):
            urls = self.variables["SEQUENCER_STORE"].split()
            archives = [LogArchive(ObjectStore(url), cluster=self.cluster) for url in urls]
        wait_for(
            lambda: all(one.end() > position for one in archives), f"the log at {position} in the stores"
        )

    def _environment(self) -> dict[str, str]:
        return {
            **os.environ,
            "PATH": os.pathsep.join((str(Path(sys.executable).parent), os.environ["PATH"])),
            "PYTHONPATH": str(TESTS),
            "COLUMNS": "200",
            "SEQUENCER_ADMIN": ",".join(one.admin for one in self.members.values()),
            **self.variables,
        }


def _retry(step: Callable[[], object]) -> None:
    def look() -> object:
        with suppress(SequencerError):
            return step()
        return None

    wait_for(look, step.__name__)
