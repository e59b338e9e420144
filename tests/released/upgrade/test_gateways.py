"""Gateways of the latest release and of this build take over from each other, without a loss or a repeat.

Two gateways publish numbered payments while active, and a service replies. The active gateway is killed, asked to hand
over, or stopped, and the gateway of the other build takes over. Processes, loopback sockets and files are real. The log
must hold each number once and in order, and no gateway may be active after its successor.
"""

import contextlib
import socket
from collections.abc import Sequence
from pathlib import Path

from released.bank import PAY
from released.build import CURRENT, Build
from released.log_audit import check_log
from released.mixed_cluster import MixedCluster, start_replica
from released.tellers import Tellers
from sequencer.cli.exits import ExitCode
from sequencer.local.setup import free_ports
from sequencer.types import FrameKind
from support.processes.dev_cluster import WAIT_S, wait_for
from support.processes.gateways import GatewayProcess

EACH_WAY = ("killed", "killed", "handed over", "handed over", "stopped", "stopped")


def test_gateways_of_the_release_and_of_this_build_take_over_from_each_other(
    tmp_path: Path, released: Build
) -> None:
    with MixedCluster(tmp_path, {1: released, 2: released, 3: CURRENT}) as cluster:
        with start_replica(cluster, released, 1) as replica:
            replica.wait_until_ready()
            tellers = Tellers(cluster)
            take_turns(tellers, released, EACH_WAY)
            tellers.check()
            end_position = cluster.wait_until_all_agree()
            assert replica.stop() == ExitCode.OK
        cluster.kill(1, 2, 3)
        frames = check_log(cluster.read_from_disk(2, end_position), reminded=False)
    payments = [frame for frame in frames if frame.kind == FrameKind.MESSAGE and frame.schema_id == PAY]
    assert len({frame.epoch for frame in payments}) > len(EACH_WAY), "one epoch per takeover"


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
            assert (warm.stop(), active.stop()) == (ExitCode.OK, ExitCode.OK)
