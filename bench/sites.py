"""Measures the three ways to survive a lost site: losses, the pause of a switchover, and the price of voters far apart.

Each request to a store takes 20 ms longer, and a round trip between two sites takes 20 ms. The rows `gating` and
`three` need root, for network namespaces. Prints a line of JSON for each round.
"""

import argparse
import contextlib
import json
import os
import random
import re
import signal
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import msgspec
from sequencer.errors import SequencerError
from sequencer.node.config import Durability
from sequencer.types import FrameKind
from support.processes import s3_server
from support.processes.dev_cluster import wait_for
from support.processes.site import CODE, Site
from support.processes.store_proxy import StoreProxy

from bench.far_sites import FarSites

DELAY_S = 0.02
ARCHIVER_DELAY_S = 2.0
_NODE = "sequencer node --config node.toml --init"
_IN_NAMESPACE = "SEQUENCER_BENCH_NAMESPACE"
_LARGE = (
    CODE
    + """

from sequencer.state_machine import Table


class Accounts(Accounts):
    rows: Table[int, bytes]

    @handles(Deposit)
    def deposit(self, deposit, ctx):
        for _ in range(1024 if deposit.cents == 0 else 0):
            self.rows[len(self.rows)] = b"%1024d" % len(self.rows)
        super().deposit(deposit, ctx)
"""
)
"""Each deposit of nothing adds 1 MiB to the state."""


class Teller:
    """Deposits one cent after the other, until its site fails or it is stopped.

    Attributes:
        acknowledged, answered: Times of these events.
        sent: Time at which each deposit was sent.
    """

    def __init__(self, site: Site, pause_s: float = 0.02) -> None:
        self.sent: list[float] = []
        self.acknowledged: list[float] = []
        self.answered: list[float] = []
        self.is_stopping = False
        threading.Thread(target=self._run, args=(site, pause_s), daemon=True).start()
        wait_for(lambda: len(self.answered) >= 20, "deposits")

    def _run(self, site: Site, pause_s: float) -> None:
        payload = msgspec.msgpack.encode({"account": "ann", "cents": 1})
        with contextlib.suppress(SequencerError), site.admin.connection.client() as client:
            session = client.open_session("load")
            frames = client.subscribe(session.publish(b"start"), kinds=[FrameKind.OUTPUT], at="leader")
            while not self.is_stopping:
                self.sent.append(time.monotonic())
                position = session.publish(payload, schema_id=101, schema_version=1)
                self.acknowledged.append(time.monotonic())
                if not any(frame.cause == position for frame in frames):
                    return
                self.answered.append(time.monotonic())
                time.sleep(pause_s)

    def lost_at(self, site: Site) -> int:
        """Return the number of acknowledged deposits that a site lacks."""
        self.is_stopping = True
        acknowledged = len(self.acknowledged)
        return max(0, acknowledged - (site.balance(1)[1] - 1))


@contextlib.contextmanager
def _two_sites(folder: Path, mib: int) -> Iterator[tuple[Site, Site, str]]:
    """Yield a primary with some state, the hosts of its secondary, and the URL of the primary's own store."""
    os.environ.update(AWS_ACCESS_KEY_ID=s3_server.KEY, AWS_SECRET_ACCESS_KEY=s3_server.SECRET)
    with contextlib.ExitStack() as stack:
        urls, sites = [], []
        for name in ("east", "west"):
            server = s3_server.S3Server(s3_server.build(), folder / f"{name}-store")
            server.start()
            stack.callback(server.stop)
            urls.append(stack.enter_context(StoreProxy(server, delay_s=DELAY_S)).url)
        for name in ("east", "west"):
            (folder / name).mkdir()
            sites.append(site := stack.enter_context(Site(folder / name, Durability.FSYNC)))
            (site.host("replica") / "accounts.py").write_text(_LARGE, encoding="utf-8")
        east, west = sites
        east.variables["SEQUENCER_STORE"] = " ".join(urls)
        east.found(3)
        east.start_programs(["archiver"], f"--delay {ARCHIVER_DELAY_S} --report-mib 16")
        east.start_programs(["replica"])
        for _ in range(mib + 1):
            east.deposit(0)
        _run(east, "sequencer service snapshot accounts --wait 120")
        yield east, west, urls[0]


def _set_up(west: Site, east: Site) -> None:
    west.variables = east.variables | {"SEQUENCER_SECONDARY_OF": east.cluster}
    west.configure_cluster(3)
    west.start_members(_NODE)
    for host in ("archiver", "replica"):
        west.start_program(host)
    west.variables["SEQUENCER_REPLICA_ADDRESSES"] = west.probes["replica"]
    west.wait_for_page("replica", "/secondary", lambda page: not page["obstacle"])
    wait_for(lambda: west.run("sequencer secondary status").returncode == 0, "a ready secondary")


def _run(site: Site, command: str, host: str = "laptop") -> str:
    done = site.run(command, host)
    assert done.returncode == 0, done.stdout
    return done.stdout


def _connections(site: Site) -> float:
    """Return the connections that all members have accepted."""
    pages = (site.admin.endpoint(one.admin).metrics() for one in site.members.values())
    return sum(
        float(one) for page in pages for one in re.findall(r"connections_accepted_total (\S+)\n", page)[-1:]
    )


def switchover(folder: Path, mib: int) -> dict[str, float]:
    """Restart the replica, and then switch over under load."""
    with _two_sites(folder, mib) as (east, west, _):
        before = _connections(east)
        _set_up(west, east)
        connections = _connections(east) - before
        east.stop("replica")
        began_s = time.monotonic()
        east.start_program("replica")
        east.deposit(0)
        restart_s, teller = time.monotonic() - began_s, Teller(east)
        estimate_s = json.loads(_run(west, "sequencer secondary status -o json"))["takeover_s"]
        began_s = time.monotonic()
        _run(west, "sequencer secondary switchover")
        lost, ended_s = teller.lost_at(west), time.monotonic()
        return {
            "lost": lost,
            "pause_s": ended_s - teller.answered[-1],
            "restart_s": restart_s,
            "allowed_s": 1.5 * restart_s + 5,
            "command_to_answer_s": ended_s - began_s,
            "estimate_s": estimate_s,
            "connections_to_primary": connections,
        }


def failover(folder: Path, _mib: int) -> dict[str, float]:
    """Kill the primary under load at a random moment, and do without its store."""
    with _two_sites(folder, 0) as (east, west, own):
        _set_up(west, east)
        teller, count = Teller(east), random.randrange(100, 200)  # noqa: S311
        wait_for(lambda: len(teller.answered) >= count, "deposits")
        killed_s = time.monotonic()
        east.stop(*east.processes, how=signal.SIGKILL)
        _run(west, f"sequencer secondary failover --wait 0 --skip-store '{own}'")
        lost = teller.lost_at(west)
        loss_s = killed_s - teller.acknowledged[-lost] if lost else 0.0
        return {"lost": lost, "loss_s": loss_s, "of_archiver_delay": loss_s / ARCHIVER_DELAY_S}


def _far_apart(folder: Path, places: list[int]) -> dict[str, float]:
    """Measure with the leader, the client and the replica in site 0. Then lose that site."""
    with FarSites(max(places) + 1, DELAY_S) as far, Site(folder, Durability.FSYNC) as site:
        site.addresses = {member: far.address(place) for member, place in enumerate(places, start=1)}
        site.configure_cluster(len(places))
        for host, place in zip(site.nodes, places, strict=True):
            site.start(host, f"{far.entering(place)} {_NODE}")
        site.wait_for_leader()
        _run(site, "sequencer wait cluster")
        if site.admin.leader().node != 1:
            site.admin.transfer_leadership(1)
        site.start_programs(["archiver", "replica"])
        site.wait_until_stored(site.deposit(0))
        round_trip_s, teller = far.round_trip_s(), Teller(site)
        wait_for(lambda: len(teller.answered) >= 300, "deposits")
        site.stop("archiver", how=signal.SIGKILL)
        wait_for(lambda: len(teller.answered) >= 320, "deposits that no store has")
        site.lose("replica", *(host for host, place in zip(site.nodes, places, strict=True) if place == 0))
        found = {"round_trip_ms": 1000 * round_trip_s}
        for name, times in (("acknowledgement", teller.acknowledged), ("answer", teller.answered)):
            trips = [
                (end - start) / round_trip_s
                for start, end in zip(teller.sent[20:300], times[20:], strict=False)
            ]
            found |= {
                f"{name}_p50": statistics.median(trips),
                f"{name}_p99": statistics.quantiles(trips, n=100)[98],
            }
        if max(places) == 1:
            _salvage(site)
        site.wait_for_leader()
        site.start_programs(["replica"])
        return found | {"lost": teller.lost_at(site)}


def _salvage(site: Site) -> None:
    site.stop(*(survivors := list(site.processes)))
    with ThreadPoolExecutor() as hosts:
        said = list(
            hosts.map(lambda host: _run(site, "sequencer backup salvage --config node.toml", host), survivors)
        )
    ((old, end),) = re.findall(r"cluster (\S+) to position (\d+)", said[0])
    site.addresses = {}
    site.configure_cluster(3)
    site.start_members(f"{_NODE} --restore {end} --restore-cluster {old} --replace --assume-dead --wait 0")


ROWS: dict[str, Callable[[Path, int], dict[str, float]]] = {
    "switchover": switchover,
    "failover": failover,
    "gating": lambda folder, _mib: _far_apart(folder, [0, 0, 1, 1]),
    "three": lambda folder, _mib: _far_apart(folder, [0, 0, 1, 1, 2]),
}


def main() -> int:
    """Measure and print; the exit status is 1 if a way that promises no loss has lost a message."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("rows", nargs="*", metavar="ROW", default=list(ROWS), help=", ".join(ROWS))
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--mib", type=int, default=200, help="size of the state in a switchover")
    wishes = parser.parse_args()
    if {"gating", "three"} & set(wishes.rows) and _IN_NAMESPACE not in os.environ:
        again = ["unshare", "--net", "sh", "-c", 'ip link set lo up && exec "$@"', "sh", *sys.orig_argv]
        return subprocess.run(again, env=os.environ | {_IN_NAMESPACE: "1"}, check=False).returncode
    has_lost = False
    for _ in range(wishes.rounds):
        for row in wishes.rows:
            with tempfile.TemporaryDirectory() as folder:
                found = ROWS[row](Path(folder), wishes.mib)
            print(
                json.dumps({"what": row} | {name: round(one, 2) for name, one in found.items()}), flush=True
            )
            has_lost |= row != "failover" and found["lost"] > 0
    return int(has_lost)


if __name__ == "__main__":
    sys.exit(main())
