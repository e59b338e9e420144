"""A cluster that still runs while another one is restored from its stored log: as a copy, or as its replacement.

Input: messages to real nodes, a real S3 server, and a gateway of the copy. Every wait is for a condition, with a time
limit.
"""

import contextlib
import json
import shutil
from pathlib import Path
from uuid import uuid4

import msgspec
from sequencer._records._bodies import replaced_body
from sequencer.admin import Admin, Connection
from sequencer.cli.exits import ExitCode
from sequencer.client.blocking import Client
from sequencer.environment import Response, Transport
from sequencer.errors import RejectedError, UnavailableError
from sequencer.local.setup import free_ports
from sequencer.node.config import PeerAddress
from sequencer.types import FrameKind, Term
from sequencer_operator.node_answers import restore_step
from support.logs.stored import OLD, StoredLog
from support.processes.archiver import CopyProcess, run_backup, wait_until_copied
from support.processes.cluster import Cluster
from support.processes.dev_cluster import wait_for
from support.processes.gateways import GatewayProcess, read_lines
from support.processes.s3_server import S3Server


def publish(client: Client) -> str:
    """Publish one message; return the kind of the refusal, or an empty text."""
    try:
        with client.open_session("test") as session:
            session.publish(b"a message")
    except RejectedError as error:
        return error.kind
    return ""


def test_only_one_of_two_clusters_acts_on_the_outside_world(tmp_path: Path, s3: S3Server) -> None:
    options = ("--init", "--restore", "latest", "--store", s3.url)
    with Cluster(tmp_path / "old", nodes=1) as old, contextlib.ExitStack() as stack:
        old.leader()
        client = stack.enter_context(Client(list(old.addresses.values()), cluster=old.name))
        copying = CopyProcess(old, s3)
        with client.open_session("test") as session:
            acknowledged = session.publish(b"a message")
        wait_until_copied(old, s3, acknowledged)

        with Cluster(tmp_path / "copy", nodes=1, options=(*options, "--restore-cluster", old.name)) as copy:
            records = tmp_path / "said.jsonl"
            (tmp_path / "talker.toml").write_text(f"said = {json.dumps(str(records))}\n", encoding="utf-8")
            given = ("--config", str(tmp_path / "talker.toml"), "--store", s3.url)
            with GatewayProcess(copy, "support.machines.gateways:Talker", "doors", "east", *given) as gateway:
                gateway.wait_until_in_line()
                status = copy.status(copy.leader())
                assert status is not None and status.retention.are_gateways_off
                assert read_lines(records) == []
                done = run_backup(copy, "activate", "--store", s3.url)
                assert (done.returncode, publish(client)) == (ExitCode.CONFIGURATION, ""), done.stderr

                with Cluster(
                    tmp_path / "next", nodes=1, options=(*options, "--restore-cluster", old.name, "--replace")
                ) as successor:
                    successor.leader()
                    assert publish(client) == "replaced"
                    status = successor.status(successor.leader())
                    assert status is not None and not status.retention.are_gateways_off
                assert read_lines(records) == []
                done = run_backup(copy, "activate", "--store", s3.url, "--instead-of", successor.name)
                assert done.returncode == ExitCode.OK, done.stderr
                wait_for(lambda: read_lines(records) or None, "a promotion")
        done = run_backup(old, "activate", "--store", s3.url)
        assert (done.returncode, publish(client)) == (ExitCode.CONFIGURATION, "replaced"), done.stderr
        copying.kill()


def test_founders_answer_their_probes_while_they_wait_and_a_later_member_needs_no_store(
    tmp_path: Path,
) -> None:
    stored = StoredLog(tmp_path / "store")
    options = ("--init", "--restore", "latest", "--restore-cluster", OLD, "--replace", "--store", stored.url)
    with Cluster(tmp_path / "new", options=(*options, "--wait", "600")) as new:

        def probe(node: int, path: str) -> Response:
            with contextlib.suppress(UnavailableError):
                return Transport().request("GET", f"http://{new.configs[node].admin}{path}")
            return Response(0, b"")

        def waiting(node):
            answer = json.loads(probe(node, "/readyz").body or "{}")
            return answer if (answer.get("restore") or {}).get("is_waiting") else None

        for node in new.configs:
            answer = wait_for(lambda node=node: waiting(node), "a founder that waits")
            # A released operator reads the sentence.
            assert f"is restoring a backup: it waits for cluster {OLD} to close" in answer["reason"]
            assert restore_step(answer) == restore_step({"reason": answer["reason"]})
            assert (probe(node, "/healthz").status, probe(node, "/readyz").status) == (200, 503)
        new.kill(1)
        new.start(1)
        stored.log.add(FrameKind.RETENTION, replaced_body())
        stored.archive.save(stored.log.data[stored.at[-1] :], stored.at[-1], Term(1))
        start = new.admin(new.leader()).status().positions.start
        assert start > 2**40

        shutil.rmtree(stored.directory)
        (listen, admin), data = free_ports(2), uuid4()
        addresses = {"listen": f"127.0.0.1:{listen}", "admin": f"127.0.0.1:{admin}"}
        peers = (*new.configs[1].peers, PeerAddress(id=4, address=addresses["listen"]))
        fields = {"node": 4, "data": data, "directory": "node-4", "founders": (), "peers": peers}
        new.configure(msgspec.structs.replace(new.configs[1], **fields, **addresses))
        Admin(Connection(admin_endpoints=[new.admin(new.leader()).url])).add_member(4, data=data)
        new.start(4)
        wait_for(lambda: probe(4, "/readyz").status == 200 or None, "a member that has caught up")
        assert new.admin(4).status().positions.commit >= start
        wait_for(
            lambda: new.admin(4).status().positions.commit > start or None, "the log behind the snapshot"
        )
