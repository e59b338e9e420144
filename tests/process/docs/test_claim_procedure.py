"""Follows "Give up a claim" in docs/guides/operate.md. Nodes, their files and the admin endpoint are real."""

import pytest
from sequencer.client.blocking import Client
from sequencer.errors import RefusedError
from sequencer.types import FrameKind, Position
from support.processes.cluster import SMALL, Cluster, flip_bit
from support.processes.dev_cluster import wait_for


def test_two_members_elect_a_leader_after_one_gives_up_its_claim(tmp_path):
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
        claim = wait_for(lambda: (status := cluster.status(damaged)) and status.claim, "the claim")
        admin, path = cluster.admin(damaged), "/v1/claim/give-up"
        with pytest.raises(RefusedError, match="claim_mismatch"):
            admin.send("POST", path, {"term": claim.term, "position": claim.position + 8})
        admin.send("POST", path, {"term": claim.term, "position": claim.position})

        with Client(addresses, cluster=cluster.name) as client, client.open_session("again") as session:
            session.publish(b"afterwards")
            frames = client.subscribe(Position(0), live=False)
            messages = [bytes(frame.payload) for frame in frames if frame.kind == FrameKind.MESSAGE]
        assert messages == [b"on all three", b"afterwards"]
