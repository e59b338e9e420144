"""The services of a secondary site, whose members say which code the primary runs. `e2e/test_two_sites.py` has pods."""

from dataclasses import replace
from datetime import UTC, datetime

from sequencer_operator.api.cluster import Backup
from sequencer_operator.api.cluster_status import RestoreState
from sequencer_operator.observe.service_facts import read_service
from sequencer_operator.plan.actions import ApplyObject, DeleteObject
from sequencer_operator.plan.facts import Identity
from sequencer_operator.plan.secondary_facts import ActiveService, MemberReport, ProgramReport, StoreCheck
from sequencer_operator.plan.service.images import LoggedImage
from sequencer_operator.plan.service.planner import judge_service, plan_service
from support.expected import expect

PRIMARY = "5b69402d-9d4e-44c9-ab83-0aa5b559c043"
NOW = datetime(2026, 1, 1, tzinfo=UTC)
READ = StoreCheck(store="s3://west", obstacle="", position=1, checked_at=NOW, stored_until=NOW, restore_s=1)


class Site:
    """Each StatefulSet has one pod, which passes its drill if its image is among `good`."""

    def __init__(self, **spec):
        self.spec = {
            "clusterRef": "main",
            "image": "west/bank:1",
            "entrypoints": ["bank:Bank"],
            "replicas": 1,
        } | spec
        self.sets, self.kinds, self.good = {}, set(), {"bank:1"}
        self.runs(1, "east/bank:1")

    def runs(self, version, image, epoch=None):
        logged = LoggedImage(image=image, entrypoints=["bank:Bank"]).write()
        self.active = ActiveService(name="bank", epoch=epoch or version, version=version, image=logged)

    def images(self):
        return sorted(one["spec"]["template"]["spec"]["containers"][0]["image"] for one in self.sets.values())

    def facts(self, *, is_waiting=True):
        pods, reports = [], {}
        for name, one in self.sets.items():
            template = one["spec"]["template"]
            pods.append(template | {"metadata": template["metadata"] | {"name": f"{name}-0", "uid": name}})
            is_good = template["spec"]["containers"][0]["image"].rpartition("/")[2] in self.good
            reports[f"{name}-0"] = ProgramReport(
                obstacle="" if is_good else "It differs.", epoch=self.active.epoch * is_good, start_s=2.5
            )
        metadata = {"name": "bank", "namespace": "west", "uid": "uid", "generation": 1}
        restore = RestoreState(cluster=PRIMARY, options="", is_waiting=is_waiting)
        facts = read_service(
            {"metadata": metadata, "spec": self.spec},
            objects={"StatefulSet": list(self.sets.values()), "Pod": pods},
            now=NOW,
            identity=Identity(cluster="new", members=(), restore=restore),
        )
        primary = MemberReport(stores=(READ,), services=(self.active,))
        backup = Backup(stores=["s3://west"], verify_schedule="0 3 * * *")
        return replace(facts, primary=primary, waiting=reports, backup=backup)

    def settle(self, **spec):
        """Run rounds of the operator, and return the condition `Ready`."""
        self.spec |= spec
        for _ in range(4):
            for action in plan_service(self.facts()):
                if isinstance(action, ApplyObject):
                    self.kinds.add((manifest := action.manifest)["kind"])
                    if manifest["kind"] == "StatefulSet":
                        name = manifest["metadata"]["name"]
                        self.sets[name] = manifest | {"metadata": manifest["metadata"] | {"uid": name}}
                elif isinstance(action, DeleteObject):
                    del self.sets[action.name]
        return next(one for one in judge_service(self.facts()).conditions if one.type == "Ready")


def test_the_replicas_start_without_a_leader_and_take_over_as_they_are():
    site = Site(startsWith={"services": ["bank", "audit"]})
    ready = site.settle()
    assert (ready.status, ready.facts.version, ready.facts.start_seconds) == ("True", 1, 3)
    variables = site.sets["bank"]["spec"]["template"]["spec"]["containers"][0]["env"]
    assert {"name": "SEQUENCER_SECONDARY_OF", "value": PRIMARY} in variables and "CronJob" not in site.kinds
    kinds = [action.manifest["kind"] for action in plan_service(site.facts(is_waiting=False))]
    assert "StatefulSet" not in kinds


def test_a_canary_is_at_hand_beside_the_active_version_and_replaces_it_with_the_promotion():
    site = Site()
    site.settle()
    assert site.settle(version=2, image="west/bank:2").facts.version == 1
    assert site.images() == ["west/bank:1", "west/bank:2"]
    site.runs(2, "east/bank:2")
    site.good = {"bank:2"}
    assert site.settle().facts.version == 2 and site.images() == ["west/bank:2"]


def test_a_version_that_the_manifest_lacks_comes_from_the_log_or_is_named():
    site = Site()
    site.settle()
    site.runs(2, "east/bank:2")
    site.good = set()
    ready = site.settle()
    assert site.images() == ["east/bank:2", "west/bank:1"]
    assert ready.status == "False"
    expect(ready.message, numbers=True)
    site.good = {"bank:2"}
    assert site.settle().status == "True"


def test_proved_replicas_keep_their_image_until_the_primary_runs_the_new_one():
    site = Site()
    site.settle()
    assert site.settle(image="west/bank:next").status == "True" and site.images() == ["west/bank:1"]
    site.runs(1, "east/bank:next")
    assert site.settle().status == "False" and site.images() == ["west/bank:next"]


def test_a_drill_of_an_earlier_epoch_proves_nothing():
    site = Site()
    site.settle()
    facts = site.facts()
    later = replace(facts.primary, services=(replace(site.active, epoch=3),))
    conditions = {one.type: one.status for one in judge_service(replace(facts, primary=later)).conditions}
    assert conditions["Ready"] == "False"
