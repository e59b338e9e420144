"""Two services and a reader through their manifests, with a real node and real processes; see `replica_stage`.

Checked: the rows in SQLite show that nobody has missed a message, or seen one twice. The status names a stopped reader,
and one that is deleted with the policy `Delete` holds no log.
"""

import asyncio
import contextlib
import json
import sqlite3

from support.operator.bank_code import AUDIT, OPENING, REPORT, SPEC, TOGETHER
from support.operator.replica_stage import SERVICES, play


def test_an_application_starts_together_and_its_reader_is_replaced_stopped_and_deleted(tmp_path):
    database = tmp_path / "report.db"

    def rows():
        with contextlib.suppress(sqlite3.Error), contextlib.closing(sqlite3.connect(database)) as found:
            return found.execute("SELECT * FROM counted ORDER BY payments").fetchall()

    async def story(stage):
        def status():
            return stage.kube.get(SERVICES, "report").get("status", {})

        def instances():
            pods = (one["metadata"] for one in stage.kube.all("pods"))
            return {one["uid"] for one in pods if one["name"].startswith("report")}

        def readers():
            return [one.name for one in stage.dev.statuses()[1].readers]

        def check_overview():
            overview = json.loads(stage.plugin.lines("status", "--output", "json")[0])
            assert [(one["name"], one["phase"]) for one in overview["readers"]] == [("report", "Degraded")]
            said = [one["message"] for one in overview["attention"] if one["name"] == "report"]
            assert ["`kubectl sequencer reader skip report " in one for one in said] == [True]

        # The bank answers before the resources of the others exist.
        stage.build("bank:1")
        stage.put("bank", SPEC | TOGETHER | {"replicas": 1})
        await stage.answers(1)
        assert await stage.pay(100) == OPENING - 100
        stage.put("audit", AUDIT | TOGETHER | {"replicas": 1})
        await stage.until(
            lambda: stage.kube.get(SERVICES, "audit").get("status", {}).get("phase") == "Ready", "audit"
        )
        settings = {
            "config": 'database = "${DATABASE}"',
            "env": [{"name": "DATABASE", "value": f"sqlite:///{database}"}],
        }
        stage.put("report", REPORT | TOGETHER | settings)
        await stage.until(lambda: rows() == [(1, OPENING - 100)], "the first row")
        await stage.until(lambda: status().get("phase") == "Ready", "an active and a warm instance")
        assert (status()["ready"], status()["activeReader"] in {"report-0", "report-1"}) == ("2/2", True)

        before = instances()
        stage.put("report", REPORT | TOGETHER | settings | {"restart": "now", "deletionPolicy": "Delete"})
        await stage.pay(100)
        await stage.until(
            lambda: len(instances() - before) == 2 and status()["phase"] == "Ready", "the rollout"
        )
        await stage.until(lambda: status()["performance"]["summary"] == "ok", "the verdict")

        await stage.pay(OPENING)
        await stage.until(lambda: status()["performance"]["summary"] == "reader_stopped", "the stop")
        assert rows() == [(1, OPENING - 100), (2, OPENING - 200)]
        await asyncio.to_thread(check_overview)
        assert "kubectl delete sms report" in await asyncio.to_thread(
            stage.plugin.refusal, "reader", "delete", "report"
        )

        assert readers() == ["report"]
        stage.kube.remove(SERVICES, "report")
        await stage.until(lambda: (SERVICES, "trading", "report") not in stage.kube.objects, "the deletion")
        assert (readers(), instances()) == ([], set())

    play(tmp_path, story)


def test_a_deleted_gateway_frees_the_log(tmp_path):
    async def story(stage):
        def holder():
            return stage.dev.statuses()[1].retention.holder

        stage.build("bank:1")
        spec = {"clusterRef": "main", "kind": "Gateway", "entrypoints": ["office:Door"], "replicas": 1}
        stage.put("door", spec | {"args": ["--name", "0", "--takeover-after", "5"]})
        await stage.until(lambda: (found := holder()) and found.name == "door", "the hold of the group")
        stage.kube.remove(SERVICES, "door")
        await stage.until(lambda: (SERVICES, "trading", "door") not in stage.kube.objects, "the deletion")
        await stage.until(lambda: holder() is None, "the end of the hold")

    play(tmp_path, story)
