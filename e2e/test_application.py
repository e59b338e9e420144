"""Three services, a gateway and a reader go through their releases under load, each in one `kubectl apply`.

Everything is real. `make soak` runs this; the report has the duration of each release, and the client's longest wait.
"""

import time

import pytest
from support.processes.cluster import show

from e2e.application import PROGRAMS, Application, Release
from e2e.faulty_nodes import load_released, released_operator
from e2e.operated_cluster import SMALL, new_cluster
from e2e.plugin import run_plugin

pytestmark = [pytest.mark.soak, pytest.mark.alone]

FIRST, HARMLESS, MISSING = Release("first"), Release("harmless"), Release("missing")
RULE, EXPRESS = Release("rule", surcharge=1), Release("express", is_express=True)
CONSUMERS = {"service fees", "gateway desk", "reader report"}


def test_an_application_of_the_last_release_is_released_and_reverted(
    namespace, storage, provider, operator, tmp_path
):
    storage.grant(namespace)
    with released_operator(provider, operator):
        cluster = new_cluster(namespace, replicas=3, backup=storage.backup, image=load_released(provider))
        application = Application(cluster, provider, tmp_path)
        application.build(FIRST, is_released=True)
        namespace.apply(FIRST.manifests())
        namespace.run("wait", "--for=condition=Ready", "sms", "--all", "--timeout=240s")
    run_plugin(namespace, "upgrade", "main", "--image", SMALL["image"])
    run_plugin(namespace, "finalize", "main")
    release_all(application, storage)


def release_all(application, storage):
    def apply(release, name=""):
        began_s, application.longest_wait_s = time.monotonic(), 0.0
        stalled = application.apply(release)
        seconds, wait_ms = round(time.monotonic() - began_s), round(application.longest_wait_s * 1000)
        show(f"release: {name or release.name}", seconds=seconds, longest_wait_ms=wait_ms)
        assert application.is_ready(*PROGRAMS) == (not stalled)
        return stalled

    def runs(release):
        return set(application.pods(*PROGRAMS).values()) == {release.image}

    def order(course):
        return [{one["program"] for one in course["turns"] if one["number"] == number} for number in (1, 2)]

    for release in (HARMLESS, RULE, EXPRESS):
        application.build(release)
    with application.paying():
        plan = application.plan(HARMLESS, FIRST)
        assert plan["ok"] and not plan["release"]["turns"], plan
        assert not apply(HARMLESS) and runs(HARMLESS)

        before = application.pods("ledger")
        assert "no_backup" in [one["code"] for one in application.plan(RULE, HARMLESS)["skipped"]]
        assert application.refusals(RULE, storage) == ["needs_version"]
        assert apply(RULE) == {"ledger": "CodeDiffers"}
        assert application.pods("ledger") == before and not application.is_ready("ledger")

        plan = application.plan(EXPRESS, HARMLESS)
        assert plan["ok"] and order(plan["release"]) == [CONSUMERS, {"service ledger"}], plan
        assert order(plan["revert"]) == [{"service ledger"}, CONSUMERS], plan
        assert not apply(EXPRESS) and application.active_version() == 2

        plan = application.plan(HARMLESS, EXPRESS)
        assert plan["ok"] and order(plan["release"]) == [{"service ledger"}, CONSUMERS], plan
        assert not apply(HARMLESS, "revert") and application.active_version() == 1

        before = application.pods(*PROGRAMS)
        assert apply(MISSING).keys() == set(PROGRAMS)
        assert runs(HARMLESS) and application.pods(*PROGRAMS).keys() <= before.keys()
        assert not apply(HARMLESS, "back from the missing image")
    application.check_books()
