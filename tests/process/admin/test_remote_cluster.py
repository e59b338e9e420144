"""Commands and `sequencer.admin` reach a cluster by the address of one follower, from a directory without cluster.json.

Three real nodes require TLS, and accept the token from programs without a certificate. Commands run in this process.
"""

import json
import re
import subprocess
import sys
from pathlib import Path

import msgspec
import pytest
import sequencer
from sequencer.admin import Admin, Connection
from sequencer.cli.app import run
from sequencer.cli.connection import ConnectionOptions
from sequencer.cli.exits import ExitCode
from sequencer.errors import NotAuthorizedError, RefusedError
from sequencer.local.setup import free_ports
from sequencer.monitoring import Monitor
from support.expected import expect
from support.processes.dev_cluster import WAIT_S, wait_for
from support.processes.secure_cluster import SecureCluster

GUIDE = Path(__file__).parents[3] / "docs/guides/admin-api.md"
TEMPLATE = Path(sequencer.__file__).parent / "local/template"


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    directory = tmp_path_factory.mktemp("remote")
    (directory / "token").write_text(32 * "t")
    cluster = SecureCluster(directory / "hosts", "plain_programs = true\n[identities.desk]\nmonitor = true")
    for config in list(cluster.configs.values()):
        peers = tuple(
            msgspec.structs.replace(one, admin=cluster.configs[one.id].admin) for one in config.peers
        )
        cluster.configure(
            msgspec.structs.replace(config, peers=peers, admin_token_file=str(directory / "token"))
        )
    with cluster:
        cluster.wait_until_all_agree()
        yield cluster


@pytest.fixture(autouse=True)
def laptop(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))


@pytest.fixture
def ask(capsys):
    def ask(*words, code=ExitCode.OK):
        ended, printed = run([*map(str, words), "-o", "json"]), capsys.readouterr()
        assert ended == code, printed.err
        return json.loads(printed.out or "null"), printed.err

    return ask


def follower(cluster):
    leader = cluster.leader()
    return next(config for node, config in cluster.configs.items() if node != leader)


def certificate(cluster):
    return "--tls-dir", cluster.certificates.directory / "operator"


def token(cluster):
    return "--token-file", cluster.directory.parent / "token"


@pytest.mark.parametrize(("credentials", "new"), [(certificate, 4), (token, 5)])
def test_the_cluster_commands(cluster, ask, credentials, new):
    cluster.wait_until_all_agree()
    known, leader = follower(cluster), cluster.leader()
    options = ("--node", known.admin, *credentials(cluster))
    status, _ = ask("status", *options)
    assert (status["cluster"], status["leader"]) == (cluster.name, leader)
    assert sorted(one["status"]["node"] for one in status["nodes"]) == [1, 2, 3]

    added, _ = ask("member", "add", new, "--take-lease", *options)
    assert [str(one.data) for one in cluster.status(leader).members if one.id == new] == [added["data"]]
    refusal, _ = ask("member", "promote", new, *options, code=ExitCode.REFUSED)
    assert refusal["ok"] is False
    ask("member", "remove", new, "--take-lease", *options)
    assert [one.id for one in cluster.status(leader).members] == [1, 2, 3]
    assert ask("trim", 0, *options)[0]["floor"] == 0
    assert ask("finalize", *options)[0]["version"] == cluster.status(leader).cluster_version

    other = 6 - known.node - leader
    moved, _ = ask("leader", "transfer", other, *options)
    assert (moved["leader"], moved["previous"], cluster.leader()) == (other, leader, other)


def test_missing_credentials_and_permissions_are_refused(cluster, ask):
    node = ("--node", follower(cluster).admin)
    assert "--token-file" in ask("status", *node, code=ExitCode.REFUSED)[1]
    desk = ("--tls-dir", cluster.certificates.write("desk"))
    assert "`administer`" in ask("trim", 0, *node, *desk, code=ExitCode.REFUSED)[1]
    ask("profile", "save", "prod", *node, code=ExitCode.REFUSED)
    assert ask("profile", "list")[0] == []


def test_a_refusal_says_why_credentials_are_missing(cluster, ask, monkeypatch):
    node = ("--node", follower(cluster).admin)
    refusal = NotAuthorizedError("Every node refuses the connection.", kind="not_authorized")
    assert "--identity" in ConnectionOptions(node=[node[1]]).with_advice(refusal)
    monkeypatch.setenv("SEQUENCER_ADMIN_TOKEN_FILE", str(token(cluster)[1]))
    monkeypatch.setenv("SEQUENCER_ADMIN", "elsewhere:7401")
    expect(note := ask("status", *node, code=ExitCode.REFUSED)[1].splitlines()[-1])
    assert "SEQUENCER_ADMIN_TOKEN_FILE" in note


def test_the_port_of_the_log_is_recognized_as_the_wrong_one(cluster, ask):
    words = ("status", "--node", follower(cluster).listen, *certificate(cluster))
    assert "--node" in ask(*words, code=ExitCode.UNAVAILABLE)[1]


def test_the_warm_up_of_a_benchmark_keeps_the_rate(cluster, ask):
    cluster.wait_until_all_agree()
    load = ("--rate", 50, "--warmup", 0.2, "--seconds", 0.2, "--size", 1000, "--idle", "wait")
    before = cluster.status(cluster.leader()).positions.commit
    ask("bench", *load, "--node", follower(cluster).admin, *certificate(cluster))
    assert cluster.status(cluster.leader()).positions.commit - before < 100_000


def test_a_taken_lease_stops_its_previous_holder(cluster):
    admin = Admin(Connection(admin_endpoints=[follower(cluster).admin], tls=certificate(cluster)[1]))
    first = admin.take_lease()
    assert admin.take_lease().epoch == first.epoch + 1
    with pytest.raises(RefusedError) as refused:
        admin.leader_endpoint().send("POST", "/v1/trim", {"floor": 0, "lease": vars(first)})
    assert refused.value.kind == "stale_epoch"


def test_a_profile_serves_commands_programs_and_the_script_of_the_guide(cluster, ask, monkeypatch):
    cluster.wait_until_all_agree()
    options = ("--node", follower(cluster).admin, *certificate(cluster), "--store", "store")
    assert ask("profile", "save", "prod", *options)[0]["settings"]["cluster"] == cluster.name
    expect(note := ask("trim", 0, "--profile", "prod")[1])
    assert cluster.name in note and "prod" in note
    connection = Connection.from_profile("prod")
    with connection.client() as client, client.open_session("test") as session:
        assert session.publish(b"by a profile") > 0

    script = re.search(r"```python\n(# maintain\.py\n.*?)```", GUIDE.read_text(), re.DOTALL)[1]
    assert len(script.splitlines()) <= 10
    monkeypatch.setenv("SEQUENCER_PROFILE", "prod")
    monkeypatch.setenv("PYTHONPATH", str(TEMPLATE))
    command = [sys.executable, "-m", "sequencer.cli", "service", "run", "ledger:Ledger", "--stop-with-stdin"]
    metrics = f"127.0.0.1:{free_ports(1)[0]}"
    with subprocess.Popen([*command, "--metrics", metrics], stdin=subprocess.PIPE):
        wait_for(
            lambda: any(one.state == "up" for one in Admin(connection).services()) or None, "the service"
        )
        with Monitor(connection, replicas=[metrics]) as monitor:
            assert monitor.report().errors == ()
        before = cluster.leader()
        result = subprocess.run(
            [sys.executable, "-c", script], capture_output=True, text=True, timeout=WAIT_S, check=False
        )
        printed = re.fullmatch(r"ledger 1 up\nsnapshot at (\d+)\nnew leader: (\d)\n", result.stdout)
        assert printed, result.stdout + result.stderr
        assert int(printed[2]) == cluster.leader() != before
        wait_for(
            lambda: next((one for one in Path("store").rglob("*") if printed[1] in one.name), None),
            "the snapshot",
        )
