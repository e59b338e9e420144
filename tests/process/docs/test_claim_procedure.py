"""Follows docs/guides/give-up-claim.md. Nodes, their files and the admin endpoint are real."""

import re

from sequencer.cli.app import run
from sequencer.cli.exits import ExitCode
from sequencer.client.blocking import Client
from sequencer.types import FrameKind, Position
from support.processes.cluster import SMALL, Cluster, flip_bit
from support.processes.dev_cluster import wait_for


def test_two_members_elect_a_leader_after_one_gives_up_its_claim(tmp_path, capsys):
    with Cluster(tmp_path, limits=SMALL) as cluster:
        lost = cluster.leader()
        damaged, behind = (node for node in cluster.configs if node != lost)
        addresses = list(cluster.addresses.values())
        with Client(addresses, cluster=cluster.name) as client, client.open_session("test") as session:
            session.publish(b"on all three")
            cluster.wait_until_all_agree()
            cluster.kill(behind)
            session.publish(b"on two members")
        cluster.kill(lost, damaged)
        files = (path for path in cluster.log_directory(damaged).rglob("*") if path.is_file())
        segment = next(path for path in files if b"on two members" in path.read_bytes())
        flip_bit(segment, segment.read_bytes().index(b"on two members"))

        cluster.start(damaged, behind)
        wait_for(lambda: (status := cluster.status(damaged)) and status.claim, "the claim")
        options = ["--node", ",".join(config.admin for config in cluster.configs.values())]
        assert run(["status", *options]) == ExitCode.OK
        said = rf"Node {damaged} may have lost acknowledged bytes \(term (\d+), position (\d+)\)"
        term, position = re.search(said, capsys.readouterr().out).groups()
        give_up = ["member", "give-up-claim", str(damaged), *options, "--term", term, "--position"]
        assert run([*give_up, str(int(position) + 8)]) == ExitCode.REFUSED
        assert "claim_mismatch" in capsys.readouterr().err
        assert run([*give_up, position]) == ExitCode.OK

        with Client(addresses, cluster=cluster.name) as client, client.open_session("again") as session:
            session.publish(b"afterwards")
            frames = client.subscribe(Position(0), live=False)
            messages = [bytes(frame.payload) for frame in frames if frame.kind == FrameKind.MESSAGE]
        assert messages == [b"on all three", b"afterwards"]
