"""`sequencer.local`, the archiver and the backup API, as a script uses them. Nodes, replicas and files are real."""

import json
import threading
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime

import pytest
from sequencer._problems import problem_of
from sequencer.archiving import ArchiverSettings, run_archiver
from sequencer.cli.app import run
from sequencer.cli.exits import ExitCode
from sequencer.errors import FailedError
from sequencer.local import ClusterSettings, restore_local_cluster, run_cluster
from sequencer.node.config import Durability
from sequencer_operator.certificates import issue, new_authority
from support.processes.dev_cluster import is_running, wait_for

ONE_NODE = ClusterSettings(nodes=1, durability=Durability.MEMORY)
SHORT_BENCH = ["bench", "--seconds", "0.1", "--warmup", "0", "--rate", "1000", "--idle", "wait", "-o", "json"]


def test_a_script_runs_backs_up_and_restores_a_cluster(tmp_path):
    with run_cluster(tmp_path / "old", ONE_NODE) as old:
        with pytest.raises(FailedError) as second, run_cluster(tmp_path / "old"):
            pass
        assert problem_of(second.value).code == "directory_in_use"
        first = old.wait_for_leader()
        old.nodes[1].kill()
        with pytest.raises(FailedError, match=r"\b1\b.*SIGKILL"):
            old.wait_for_leader()
        old.nodes[1].restart()
        leader = old.wait_for_leader()
        assert leader.term > first.term

        stopping, backup = threading.Event(), old.admin.backup
        with ThreadPoolExecutor(1) as pool:
            settings = ArchiverSettings(delay_s=0.1)
            archiving = pool.submit(run_archiver, old.connection, settings, is_stopping=stopping.is_set)
            try:
                wait_for(lambda: any((tmp_path / "old/store").rglob("log")) or None, "the store")
                wait_for(
                    lambda: (
                        any(one.end >= leader.positions.commit for one in backup.stores().ranges()) or None
                    ),
                    "the stored log",
                )
            finally:
                stopping.set()
        archiving.result()
        assert backup.stores().verify().is_intact
        assert backup.release_hold().outcome == "admitted"
        pid = old.nodes[1].pid
    assert not is_running(pid)

    made = restore_local_cluster(backup.stores(), tmp_path / "new", ONE_NODE)
    assert (made.ancestor, made.position >= leader.positions.commit) == (old.description.cluster, True)
    with run_cluster(tmp_path / "new") as new:
        assert new.wait_for_leader().positions.commit > made.start
        assert new.admin.backup.activate(instead_of=made.ancestor).frame.outcome == "admitted"
        assert new.admin.backup.activate().frame.outcome == "already_admitted"


def test_bench_loads_a_running_cluster_only_on_request(tmp_path, capsys, monkeypatch):
    with run_cluster(None, ONE_NODE, parent=tmp_path) as cluster:
        before = cluster.wait_for_leader().positions.commit
        (endpoint,) = cluster.connection.admin_endpoints
        monkeypatch.setenv("SEQUENCER_ADMIN", endpoint)
        assert run([*SHORT_BENCH, "--nodes", "1", "--parent", str(tmp_path)]) == ExitCode.OK
        assert "rss_mib_max" in json.loads(capsys.readouterr().out)
        assert run([*SHORT_BENCH, "--existing", "--echo", "python"]) == ExitCode.USAGE
        assert cluster.wait_for_leader().positions.commit < before + 288 * 10
        for selection in (["--node", endpoint], ["--existing"], ["--dir", str(cluster.directory)]):
            before = cluster.wait_for_leader().positions.commit
            assert run([*SHORT_BENCH, *selection]) == ExitCode.OK
            figures = json.loads(capsys.readouterr().out)
            assert (figures["nodes"], figures["keep_mib"], "rss_mib_max" in figures) == (1, None, False)
            assert cluster.wait_for_leader().positions.commit >= before + 288 * figures["sent"] > before
    assert not list(tmp_path.iterdir())


def test_bench_reaches_a_cluster_with_the_certificates_of_its_flag(tmp_path, monkeypatch):
    now = datetime.now(UTC)
    for name, text in (
        issue(new_authority(now, 1), ["members.bench"], now, 1).files | {"access.toml": ""}
    ).items():
        (tmp_path / name).write_text(text)
    monkeypatch.setenv("SEQUENCER_TCP_ONLY", "1")
    for variable in ("SEQUENCER_TLS_DIR", "SEQUENCER_NODE_TLS_DIR"):
        monkeypatch.setenv(variable, str(tmp_path))
    with run_cluster(None, ONE_NODE) as cluster:
        assert cluster.wait_for_leader().tls
        monkeypatch.delenv("SEQUENCER_TLS_DIR")
        (endpoint,) = cluster.connection.admin_endpoints
        assert run([*SHORT_BENCH, "--node", endpoint, "--tls-dir", str(tmp_path)]) == ExitCode.OK
