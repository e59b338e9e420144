"""`sequencer` commands and scripts through `kubectl sequencer`, with real nodes and a real replica.

Input: three nodes, once with TLS and once with shared secrets. Nothing listens at the addresses in the cluster's
resource: only the relay, which the small `kubectl` runs as in a pod, reaches the nodes by them. See `plugin_stage`.
"""

import json
import os
import re
import signal
import subprocess
import sys
from pathlib import Path

import msgspec
import pytest
from sequencer import kubernetes
from sequencer.admin import Admin
from sequencer.admin.endpoint import AdminClient
from sequencer.errors import FailedError
from sequencer.local.setup import free_ports
from sequencer.node.config import Credential, CredentialRole, Timing
from support.console import started
from support.expected import expect, expect_error
from support.operator.plugin_stage import WAIT_S, member, plugin_stage
from support.processes.cluster import Cluster
from support.processes.dev_cluster import problem_in, wait_for
from support.processes.s3_server import BUCKET, KEY, SECRET, S3Server, build
from support.processes.secure_cluster import SecureCluster
from support.processes.services import TESTS, ReplicaProcess

CLASSES = "support.machines.services"
SECRETS = {"peers": "p" * 32, "services": "s" * 32, "admin-token": "t" * 32}
SCRIPT = """
import os
from sequencer.admin import Admin, Connection
print(Admin(Connection.from_environment()).leader().cluster, os.environ["SEQUENCER_TUNNEL"], flush=True)
input()
"""


@pytest.fixture
def stage(tmp_path):
    (folder := tmp_path / "kubernetes").mkdir()
    with plugin_stage(folder) as stage:
        # Settings for another cluster must not count.
        stage.environment |= {"SEQUENCER_PROFILE": "other", "PYTHONPATH": str(TESTS)}
        yield stage


class ClusterWithToken(Cluster):
    def admin(self, node):
        return AdminClient(self.configs[node].admin, token=SECRETS["admin-token"])


def needs_secrets(folder):
    """Return the change that makes nodes ask for credentials and for the token."""
    for name, secret in SECRETS.items():
        (folder / name).write_text(secret, encoding="ascii")
    roles = {"peers": CredentialRole.PEER, "services": CredentialRole.OPERATOR}
    credentials = tuple(
        Credential(name=name, secret_file=str(folder / name), role=role) for name, role in roles.items()
    )
    token = str(folder / "admin-token")
    return lambda config: msgspec.structs.replace(
        config, insecure=False, credentials=credentials, admin_token_file=token
    )


def dialed(stage):
    return (stage.folder / "dialed").read_text(encoding="ascii").split()


def test_commands_use_a_cluster_with_tls_and_the_classes_of_this_host(stage, tmp_path):
    with SecureCluster(tmp_path / "nodes", "") as cluster:
        stage.add_nodes(cluster)
        metrics = f"127.0.0.1:{free_ports(1)[0]}"
        wrap = ("env", f"SEQUENCER_TLS_DIR={cluster.certificates.directory / 'operator'}")
        with ReplicaProcess(cluster, "till", 0, "--metrics", metrics, wrap=wrap) as replica:
            stage.add_service("till", {})
            stage.add_pod(
                "till-0", {"follows": "main", "service": "till", "part": "replica", "tls": "required"}
            )
            stage.set("pods", "till-0", status={"podIP": "127.0.0.21"})
            stage.route({"127.0.0.21:9464": metrics})
            replica.wait_until_ready()

            done = stage.run(
                "publish", "--type", f"{CLASSES}:Ask", "-", stdin='{"number": 1}\n{"number": 2}\n'
            )
            assert (done.returncode, len(done.stdout.split())) == (0, 2), done.stderr
            stage.runs_here = True
            (answer,) = stage.lines("query", "till", f"{CLASSES}:HowMany", "-o", "json")
            assert json.loads(answer)["answer"]["count"] == 2

            (line,) = stage.lines("analyze", str(tmp_path / "report.html"), "--types", CLASSES, "-o", "json")
            (till,) = json.loads(line)["services"]
            assert (till["name"], (tmp_path / "report.html").exists()) == ("till", True)

            (line,) = stage.lines("top", "main", "--output", "json", "--every", "0.2")
            report = json.loads(line)
            assert (report["leader"], [node["error"] for node in report["nodes"]]) == (
                cluster.leader(),
                [None] * 3,
            )
            assert "127.0.0.21:9464" in dialed(stage)

            with started(
                stage.command("console", f"till={CLASSES}:Echo", "--types", CLASSES), stage.environment
            ) as console:
                asked = console.search("from=0&where=number%3D2&class=Ask")[0]
                assert [str(one) for one in asked] == done.stdout.split()[1:]
                assert "kubectl sequencer trace" in console.text(f"/messages/{asked[0]}")
                assert "count 1 2" in console.text(f"/parts/changes?service=till&at={asked[0]}")

            # Advice names commands that work on this host.
            done = stage.run("service", "skip", "till", "7", "--cluster", "main", "-n", "trading")
            assert "`kubectl sequencer service status --cluster main --namespace trading`" in done.stderr
            done = stage.run("subscribe", "--class", "Unknown", "--no-follow")
            assert "`kubectl sequencer schema list`" in " ".join(done.stderr.replace("│", "").split())

        def remedy():
            return re.search("(kubectl describe .*)", stage.run("service", "status", "-n", "trading").stdout)

        command = wait_for(remedy, "the loss of the replica")[1]
        assert command == "kubectl describe pods --selector sequencer.dev/service=till --namespace trading"
        report = stage.run("doctor", "--check", "services", "--check", "disks", "-n", "trading").stdout
        assert command in report
        assert "`spec.log.retainBytes`" in report

        cluster.finalize()
        cluster.tell_leader("/v1/readers/report/orders", {"kind": "expect"})
        assert "`kubectl sequencer reader status report`" in stage.run("reader", "skip", "report", "8").stderr
        expect(stage.run("reader", "rebuild", "report", "--from=0", "--yes").stdout)

        cluster.kill(next(node for node in cluster.configs if node != cluster.leader()))

        def advice_for_member():
            found = json.loads(stage.run("doctor", "--check", "connection", "-o", "json").stdout)
            return next((one["advice"] for one in found["findings"] if one["code"] == "member_down"), None)

        assert wait_for(advice_for_member, "the loss of a member").startswith(
            "`kubectl sequencer status main`"
        )

    assert "PRIVATE KEY" not in json.dumps(stage.calls())


def test_a_command_outlives_the_leader_and_the_pod_of_its_tunnel(stage, tmp_path, monkeypatch):
    with ClusterWithToken(tmp_path / "nodes", change=needs_secrets(tmp_path)) as cluster:
        cluster.wait_until_all_agree()
        stage.add_nodes(cluster)
        stage.add_secret("main-credentials", SECRETS)
        first = stage.kube.get("sequencerclusters", "main")["status"]["leader"]
        relay = min(set(cluster.configs) - {first})
        # The client knows only one follower, so it must follow each redirect through the tunnel.
        stage.set("sequencerclusters", "main", status={"addresses": f"127.0.0.1{relay}:20000"})

        with stage.started("publish", "-", "--output", "json") as publisher:

            def publish(text):
                publisher.stdin.write(f"{text}\n")
                publisher.stdin.flush()
                assert json.loads(publisher.stdout.readline())["event"] == "published"

            publish("one")
            pid = int((stage.folder / f"main-{relay}-0.exec").read_text(encoding="ascii"))
            stage.kube.remove("pods", f"main-{relay}-0")
            os.kill(pid, signal.SIGKILL)
            publish("two")
            other = max(set(cluster.configs) - {relay, cluster.leader()})
            lines = stage.lines("leader", "transfer", str(other))
            expect(lines[0])
            assert re.search(r"\d+", lines[0])[0] == str(other)
            publish("three")
            publisher.communicate(timeout=WAIT_S)
            assert publisher.returncode == 0
        assert cluster.addresses[other] in dialed(stage)
        done = stage.run("subscribe", "--from", "0", "--kind", "message", "--count", "3")
        assert re.findall("one|two|three", done.stdout) == ["one", "two", "three"]

        # A program gets the same connection, and the credentials go even if it is killed.
        with stage.started("connect", "--", sys.executable, "-c", SCRIPT) as program:
            reached, tunnel = program.stdout.readline().split()
            directory = Path(tunnel).parent
            assert (reached, directory.stat().st_mode & 0o077) == (cluster.name, 0)
            assert (directory / "services").read_text(encoding="ascii") == SECRETS["services"]
            program.kill()
            wait_for(lambda: not directory.exists() or None, "the removal of the credentials")

        # Without a program, it prints the variables for another terminal.
        with stage.started("connect") as holder:
            assert "Ctrl-C" in holder.stderr.readline()
            exports = os.read(holder.stdout.fileno(), 1 << 16).decode()
            script = f'{exports}exec "$0" -m sequencer.cli publish five'
            subprocess.run(["/bin/sh", "-c", script, sys.executable], cwd=tmp_path, check=True, timeout=60)
            holder.send_signal(signal.SIGINT)
            assert holder.wait(60) == 0

        # If another cluster has the default ports, the admin port is the one behind that of the log.
        members = [member(node, address=f"127.0.0.1{node}:20002") for node in cluster.configs]
        stage.set("sequencerclusters", "main", status={"members": members})
        stage.route({f"127.0.0.1{node}:20003": config.admin for node, config in cluster.configs.items()})
        for name in ("PATH", "FAKE_SERVER", "FAKE_FOLDER"):
            monkeypatch.setenv(name, stage.environment[name])
        with kubernetes.connect("main") as connection:
            assert str(Admin(connection).leader().cluster) == cluster.name
            with connection.client() as client, client.open_session("script") as session:
                assert session.publish(b"four")
            with expect_error(FailedError), kubernetes.connect():
                pass
        assert "SEQUENCER_TUNNEL" not in os.environ
    assert not any(secret in json.dumps(stage.calls()) for secret in SECRETS.values())


def test_two_names_of_clusters_are_refused(stage):
    stage.add_cluster()
    stage.runs_here = True
    done = stage.run("top", "main", "--cluster", "copy", "-o", "json")
    assert done.returncode == 2
    expect(problem_in(done)["text"])


def test_a_gateway_gets_a_timeout_that_the_cluster_admits(stage, tmp_path):
    def slow(config):
        return msgspec.structs.replace(
            needs_secrets(tmp_path)(config), timing=Timing(election_timeout_ms=400)
        )

    with ClusterWithToken(tmp_path / "nodes", change=slow) as cluster:
        cluster.wait_until_all_agree()
        stage.add_nodes(cluster)
        stage.add_secret("main-credentials", SECRETS)
        stage.set("sequencerclusters", "main", spec={"consensus": {"electionTimeoutMs": 400}})
        (config := tmp_path / "gateway.toml").write_text(f'said = "{tmp_path}/said"', encoding="utf-8")
        options = ("--group", "desk", "--name", "a", "--config", str(config), "--state", str(tmp_path / "a"))
        with stage.started("gateway", "support.machines.gateways:Talker", *options) as gateway:
            assert any("message=active" in line for line in gateway.stderr)


def test_a_store_that_only_pods_reach_is_used_with_the_credentials_of_the_cluster(stage, tmp_path):
    server = S3Server(build(), tmp_path / "s3")
    server.start()
    try:
        stage.add_cluster()
        stage.add_members()
        stage.route({"127.0.0.31:9000": re.search(r"http://([^&]+)", server.url)[1]})
        backup = {"stores": [f"s3://{BUCKET}?region=us-east-1"], "credentialsSecret": "store"}
        stage.set("sequencerclusters", "main", spec={"backup": backup})
        keys = {
            "AWS_ACCESS_KEY_ID": KEY,
            "AWS_SECRET_ACCESS_KEY": SECRET,
            "AWS_ENDPOINT_URL": "http://127.0.0.31:9000",
        }
        # The first key names a file of a pod, and the user's own token belongs to another account.
        stage.add_secret("store", {"AWS_CA_BUNDLE": "/etc/of-the-pod.pem", **keys})
        stage.environment |= {"AWS_SESSION_TOKEN": "of\tanother account"}
        done = stage.run("backup", "list", "--output", "json")
        assert done.returncode == 0, done.stderr
        assert set(dialed(stage)) == {"127.0.0.31:9000"}
        # The new cluster would remember a port of the tunnel as its store.
        assert "spec.bootstrap.restore" in stage.refusal("backup", "restore", "--into", str(tmp_path / "new"))
    finally:
        server.stop()
