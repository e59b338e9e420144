"""A cluster that still runs while another one is restored from its stored log: as a copy, or as its replacement.

Input: messages to real nodes, a real S3 server, and a gateway of the copy. Every wait is for a condition, with a time
limit.
"""

import json
from pathlib import Path

from sequencer.cli.exits import ExitCode
from sequencer.client.blocking import Client
from sequencer.errors import RejectedError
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
    with (
        Cluster(tmp_path / "old") as old,
        Client(list(old.addresses.values()), cluster=old.name) as client,
    ):
        copying = CopyProcess(old, s3)
        with client.open_session("test") as session:
            acknowledged = session.publish(b"a message")
        wait_until_copied(old, s3, acknowledged)

        with Cluster(tmp_path / "copy", options=(*options, "--restore-cluster", old.name)) as copy:
            records = tmp_path / "said.jsonl"
            (tmp_path / "talker.toml").write_text(f"said = {json.dumps(str(records))}\n", encoding="utf-8")
            given = ("--config", str(tmp_path / "talker.toml"), "--store", s3.url)
            with GatewayProcess(copy, "support.machines.gateways:Talker", "doors", "east", *given) as gateway:
                gateway.wait_for_text("ready: in line")
                status = copy.status(copy.leader())
                assert status is not None and status.retention.are_gateways_off
                assert read_lines(records) == []
                done = run_backup(copy, "activate")
                assert done.returncode == ExitCode.OK, done.stderr
                wait_for(lambda: read_lines(records) or None, "a promotion")
        assert publish(client) == ""

        with Cluster(
            tmp_path / "next", options=(*options, "--restore-cluster", old.name, "--replace")
        ) as successor:
            successor.leader()
            wait_for(lambda: publish(client) == "replaced" or None, "a refusal of the replaced cluster")
            status = successor.status(successor.leader())
            assert status is not None and not status.retention.are_gateways_off
        done = run_backup(old, "activate", "--store", s3.url)
        assert done.returncode == ExitCode.OK, done.stderr
        wait_for(lambda: publish(client) == "" or None, "an acknowledgement")
        copying.kill()
