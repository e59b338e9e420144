"""Commands of an identity that may read only one service. Nodes, certificates and the replica are real."""

import subprocess
import sys

import msgspec
from sequencer.admin import Admin, Connection
from sequencer.cli.app import run
from support.machines.typed import Divide
from support.processes.dev_cluster import WAIT_S, wait_for
from support.processes.secure_cluster import SecureCluster
from support.processes.services import ReplicaProcess

MACHINE = "support.machines.typed:Divider"


def test_it_publishes_by_name_and_learns_what_the_whole_log_needs(tmp_path, capsys):
    with SecureCluster(tmp_path, '[identities.desk]\nread = ["divider"]\npublish = [801]') as cluster:
        cluster.finalize()
        flags = ["--connect", ",".join(cluster.addresses.values()), "--cluster", cluster.name, "-o", "json"]
        flags += ["--tls-dir", cluster.certificates.write("desk")]
        tls = cluster.certificates.write("operator")
        admin = Admin(Connection(addresses=[*cluster.addresses.values()], cluster=cluster.name, tls=tls))
        wrap = ("env", f"SEQUENCER_TLS_DIR={tls}")
        with ReplicaProcess(cluster, "divider", 1, machine=MACHINE, schemas=(801,), wrap=wrap) as replica:
            replica.wait_until_ready()
            wait_for(lambda: admin.schemas.catalogue().parts or None, "the declaration")
            words = [sys.executable, "-m", "sequencer.cli", "publish", "--type", "Divide", "-", *flags]
            lines = (msgspec.json.encode(Divide(6, 2)) + b"\r") * 2
            done = subprocess.run(words, input=lines, capture_output=True, timeout=WAIT_S, check=False)
            assert b'"messages":2' in done.stdout, done.stderr
        for words in (["analyze"], ["replay", MACHINE], ["log", "export", str(tmp_path / "all.parquet")]):
            assert run([*words, *flags])
            assert '"partial_log"' in capsys.readouterr().err
