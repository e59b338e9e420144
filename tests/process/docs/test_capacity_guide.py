"""The guide to capacity runs as printed, with a shorter sweep.

The output that it shows is that of a recorded sweep; `python -m bench capacity --guide` renews both.
"""

import json
from pathlib import Path

import msgspec
from sequencer.capacity import SweepResult
from sequencer.capacity._findings import find_all
from sequencer.cli.bench_sweep import print_sweep
from sequencer.local import ClusterSettings, run_cluster
from support.processes.readiness import wait_for_replica
from support.shown_output import ROOT, Guide, blocks

SHORT = "--nodes 1 --rounds 1 --seconds 0.1 --window 16 -o json --plot"


def test_a_new_project_gets_its_curve(tmp_path, capsys):
    with Guide("docs/guides/capacity.md") as guide:
        result = json.loads(
            guide.run("Measure a service", tmp_path, values={"--plot": SHORT}).splitlines()[-1]
        )
        assert [one["in_flight"] for one in result["points"]] == [1, 2, 4, 8, 16]
        assert result["outputs"] == dict.fromkeys(("Booked", "Reply"), result["inputs"]["Transfer"])
        costliest = result["handlers"][0]
        assert (costliest["name"], costliest["count"]) == ("Ledger.transfer", result["inputs"]["Transfer"])
        assert "Ledger.transfer" in (tmp_path / "ledger/capacity.svg").read_text(encoding="utf-8")

        shown = msgspec.json.decode((ROOT / "tests/data/capacity/ledger.json").read_bytes(), type=SweepResult)
        print_sweep(msgspec.structs.replace(shown, findings=find_all(shown)))
        guide.compare("Read the result", capsys.readouterr().out)


def test_each_shard_has_its_own_keys(tmp_path, monkeypatch):
    (code,) = (one.text for one in blocks("docs/guides/capacity.md") if one.text.startswith("# votes.py"))
    monkeypatch.chdir(tmp_path)
    Path("votes.py").write_text(code, encoding="utf-8")
    votes = {"__name__": "votes"}
    exec(code, votes)  # noqa: S102
    with run_cluster(None, ClusterSettings(nodes=1)) as cluster:
        shards = [
            cluster.start_replica([f"votes:Votes{one}"], service=f"votes{one}", options=["--from-clients"])
            for one in (0, 1)
        ]
        for number, shard in enumerate(shards):
            wait_for_replica(cluster.admin.leader_endpoint, f"votes{number}", poll=shard.poll)
        with cluster.connection.client() as client, client.open_session("voters") as session:
            assert [votes["cast"](session, item) for item in "adaad"] == [1, 1, 2, 3, 2]
        assert {one.name: one.k for one in cluster.leader().services} == {"votes0": 2, "votes1": 3}
