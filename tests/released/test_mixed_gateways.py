"""Gateways of a release and of the current build form one group, and take over from each other without loss or repeat.

Two gateways publish numbered payments while active, and a service replies. The active gateway is killed, asked to hand
over, or stopped, and the gateway of the other build takes over. Processes, loopback sockets and files are real. The log
must hold each number once and in order, and no gateway may be active after its successor.
"""

import contextlib
import socket
from collections.abc import Sequence
from pathlib import Path

import pytest
from released.bank import PAY
from released.build import CURRENT, LATEST, SECOND, Build
from released.log_audit import check_log
from released.mixed_cluster import MixedCluster, read_metrics, start_replica, with_each_release
from released.tellers import Tellers
from sequencer.cli.exits import ExitCode
from sequencer.local.setup import free_ports
from sequencer.types import FrameKind
from support.processes.dev_cluster import WAIT_S, wait_for
from support.processes.gateways import GatewayProcess

EACH_WAY = ("killed", "killed", "handed over", "handed over", "stopped", "stopped")


@pytest.mark.parametrize(
    "ends",
    [
        pytest.param(("killed", "handed over"), id="once in each direction"),
        pytest.param(EACH_WAY, id="each way in each direction", marks=pytest.mark.soak),
    ],
)
def test_gateways_of_each_release_and_of_this_build_take_over_from_each_other(
    tmp_path: Path, builds: Sequence[Build], latest: Build, ends: Sequence[str]
) -> None:
    releases = (*builds[:-1], latest)
    with MixedCluster(tmp_path, dict(enumerate(builds, 1))) as cluster:
        with start_replica(cluster, builds[0], 1) as replica:
            replica.wait_until_ready()
            tellers = Tellers(cluster)
            for released in releases:
                take_turns(tellers, released, ends)
            tellers.check()
            end_position = cluster.wait_until_all_agree()
            assert replica.stop() == ExitCode.OK
        cluster.kill(1, 2, 3)
        frames = check_log(cluster.read_from_disk(2, end_position), reminded=False)
    payments = [frame for frame in frames if frame.kind == FrameKind.MESSAGE and frame.schema_id == PAY]
    assert len({frame.epoch for frame in payments}) >= len(releases) * (len(ends) + 1), (
        "one epoch per takeover"
    )


def test_a_canary_beside_a_gateway_of_a_release_needs_a_snapshot_of_it(
    tmp_path: Path, builds: Sequence[Build], second: Build
) -> None:
    with (
        MixedCluster(tmp_path, dict(enumerate(builds, 1))) as cluster,
        start_replica(cluster, builds[0], 1) as replica,
    ):
        replica.wait_until_ready()
        tellers, store = Tellers(cluster), ("--store", str(tmp_path / "store"))
        with tellers.start(second, "old", *store) as old:
            tellers.wait_until_active(old)
            with tellers.start(CURRENT, "new", "--check-code") as unproved:
                unproved.wait_for_state("canary")
                assert old.stop() == ExitCode.OK
                old.again()
                tellers.wait_until_active(old)
                assert (unproved.session_count(), unproved.stop()) == (0, ExitCode.OK)
            with tellers.start(CURRENT, "new", "--check-code", *store) as new:
                new.wait_until_in_line()
                assert old.stop() == ExitCode.OK
                tellers.wait_until_active(new)
                assert new.stop() == ExitCode.OK
            # The release reads the snapshot of this build.
            with tellers.start(second, "new") as back:
                tellers.wait_until_active(back)
                assert back.text().count("a snapshot was taken up") == 1
        tellers.check()


@with_each_release(SECOND, LATEST, since=SECOND)
def test_gateways_of_a_release_and_of_this_build_relay_to_each_other(tmp_path, released):
    ports = dict(zip((released, CURRENT), free_ports(2), strict=True))

    def start(build):
        config = tmp_path / f"mirror-{build.name}.toml"
        config.write_text(f"port = {ports[build]}\n", encoding="utf-8")
        options = ("--config", str(config), "--relay-host", "127.0.0.1")
        return GatewayProcess(
            cluster, "released.mirror:Mirror", "mirror", build.name, *options, python=build.python
        )

    def is_answered(build, by):
        with (
            contextlib.suppress(ConnectionError),
            socket.create_connection(("127.0.0.1", ports[build]), WAIT_S) as client,
        ):
            return client.recv(100) == b"%d\n" % by.process.pid or None
        return None

    with MixedCluster(tmp_path, dict.fromkeys((1, 2, 3), CURRENT)) as cluster, start(released) as old:
        old.wait_until_in_line()
        with start(CURRENT) as new:
            new.wait_until_in_line()
            wait_for(lambda: is_answered(CURRENT, by=old), "an answer of the release through this build")
            old.hand_over()
            wait_for(lambda: is_answered(released, by=new), "an answer of this build through the release")


def take_turns(tellers: Tellers, released: Build, ends: Sequence[str]) -> None:
    """Begin with a gateway of the release, and end the role of the active gateway in each of these ways."""
    with tellers.start(released, f"old-{released.name}") as old:
        tellers.wait_until_active(old)
        with tellers.start(CURRENT, f"new-{released.name}") as new:
            new.wait_until_in_line()
            active, warm = old, new
            for end in ends:
                lined_up = active.session_count()
                match end:
                    case "killed":
                        active.kill()
                    case "handed over":
                        active.hand_over()
                    case _:
                        assert active.stop() == ExitCode.OK
                tellers.wait_until_active(warm)
                if end != "handed over":
                    active.again()
                active.wait_until_in_line(lined_up + 1)
                active, warm = warm, active
            assert not read_metrics(tellers.metrics[old.name]) - read_metrics(tellers.metrics[new.name])
            assert (warm.stop(), active.stop()) == (ExitCode.OK, ExitCode.OK)
