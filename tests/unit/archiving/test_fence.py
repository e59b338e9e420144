"""A site that has stood still asks its stores. The whole archiver and real replicas run on a stepped cluster."""

import contextlib
import shutil
from pathlib import Path
from uuid import uuid4

import pytest
from sequencer._problems import problem_of
from sequencer._records._bodies import read_record
from sequencer.admin import Admin
from sequencer.backup import restore_cluster
from sequencer.backup._fence import SILENCE_S
from sequencer.errors import ConfigError, RejectedError, UnavailableError
from sequencer.monitoring.doctor import Check, diagnose
from sequencer.object_store import ObjectStore
from support.environment import outage
from support.logs.stored import DEAD
from support.machines.switching_bank import FreeTill
from support.stepped.backup import Backup
from support.stepped.replicas import start_replica

STORES = ("one", "two")


@pytest.fixture
def site(tmp_path):
    """A site with two stores, whose node and archiver are down."""
    backup = Backup(tmp_path)
    backup.start(*STORES)
    at = backup.publish()
    for store in STORES:
        backup.wait_for_hold(store, at)
    backup.program.kill()
    backup.cluster.kill_node()
    return backup


def come_back(site, after_s=SILENCE_S):
    site.cluster.jump(after_s)
    site.cluster.start_node()


def refusal(site):
    with pytest.raises((UnavailableError, RejectedError)) as raised:
        site.cluster.requester.publish(b"pay out")
    return raised.value.kind


def query_refusal(site):
    client = site.cluster.connect("client")
    client.query_service(7, b"", timeout_s=1.0, latest=False)
    while True:
        for event in client.poll(5.0):
            if event[0] in ("query_refused", "query_timed_out"):
                return event[2][0]


def activate(site, *stores, skipped=()):
    Admin(site.connection(*stores), site.cluster.environment).backup.activate(skipped=skipped)


def empty(site, *stores, gone="clusters"):
    for one in stores:
        shutil.rmtree(site.directory / one / gone)


def consents(site):
    records = filter(None, map(read_record, site.cluster.log.frames()))
    return [fields["skipped"] for name, fields in records if name == "fence_lifted"]


@pytest.mark.parametrize("is_suspended", [False, True])
def test_callers_of_a_healthy_site_only_wait_for_a_moment(site, is_suspended):
    cluster, clock = site.cluster, site.cluster.environment.clock
    come_back(site, 0)
    site.start(*STORES)
    site.publish()
    cluster.jump(3600) if is_suspended else (cluster.kill_node(), come_back(site, 3600))
    began_s = clock.monotonic()
    cluster.requester.publish(b"message")
    assert clock.monotonic() - began_s < 2
    assert consents(site) == [""]


def test_an_idle_site_needs_no_archiver(site):
    come_back(site, 0)
    site.cluster.run(3 * SILENCE_S)
    site.cluster.start_node()
    site.cluster.requester.publish(b"message")


def test_a_site_that_returns_right_behind_its_replacement_does_not_act(site):
    stores = [ObjectStore(site.url(one), environment=site.cluster.environment) for one in STORES]
    restore_cluster(stores, cluster=str(uuid4()), is_replacement=True, assume_dead=True, wait_s=0)
    come_back(site, 0)
    assert (refusal(site), query_refusal(site)) == ("site_fenced", "site_fenced")
    with pytest.raises(ConfigError) as raised:
        activate(site, *STORES)
    assert problem_of(raised.value).code == "replacement_finished"
    site.start(*STORES)
    site.cluster.run_until(lambda: site.cluster.status().retention.is_replaced)
    assert (refusal(site), query_refusal(site), consents(site)) == ("replaced", "replaced", [])


@pytest.mark.parametrize("is_restored", [False, True])
def test_a_replica_fences_a_site_that_runs_on_without_its_archiver(site, is_restored):
    site.restore(*STORES, **DEAD) if is_restored else come_back(site, 0)
    stores = [ObjectStore(site.url(one), environment=site.cluster.environment) for one in STORES]
    with contextlib.ExitStack() as stack:
        start_replica(site.cluster, stack, site.directory, FreeTill, stores=tuple(map(site.url, STORES)))
        site.cluster.run(SILENCE_S)
        site.cluster.requester.publish(b"message")
        restore_cluster(stores, cluster=str(uuid4()), source=site.uuid, **DEAD)
        assert (refusal(site), query_refusal(site)) == ("site_fenced", "site_fenced")


@pytest.mark.parametrize("given", [(), STORES])
def test_skipped_stores_that_name_a_replacement_open_no_second_site(site, given):
    stores = [ObjectStore(site.url(one), environment=site.cluster.environment) for one in STORES]
    restore_cluster(stores, cluster=str(uuid4()), is_replacement=True, assume_dead=True, wait_s=0)
    come_back(site)
    with pytest.raises(ConfigError) as raised:
        activate(site, *given, skipped=[site.url(one) for one in STORES])
    assert problem_of(raised.value).code == "replacement_finished"
    assert (refusal(site), consents(site)) == ("site_fenced", [])


@pytest.mark.parametrize("gone", ["clusters", "."], ids=["empty", "missing"])
@pytest.mark.parametrize("is_archiving", [False, True], ids=["archiver starts", "archiver runs on"])
def test_stores_that_are_filled_again_have_lost_the_replacement_and_lift_no_fence(site, is_archiving, gone):
    cluster = site.cluster
    if is_archiving:
        come_back(site, 0)
        site.start(*STORES)
        site.publish()
        cluster.kill_node()
    empty(site, *STORES, gone=gone)
    cluster.run(4 * SILENCE_S)
    come_back(site, 0)
    if not is_archiving:
        # The stores stay without log for a while.
        site.start(*STORES, delay_s=3)
    cluster.run_until(lambda: all(any(site.directory.glob(f"{one}/clusters/*/log/*")) for one in STORES))
    assert refusal(site) == "site_fenced"
    site.program.kill()
    cluster.kill_node()
    come_back(site)
    site.start(*STORES)
    assert (refusal(site), consents(site)) == ("site_fenced", [])
    records = filter(None, map(read_record, cluster.log.frames()))
    assert all(fields["first"] < fields["end"] for name, fields in records if name == "stored")
    with pytest.raises(ConfigError) as raised:
        activate(site, *STORES)
    assert problem_of(raised.value).code == "site_fenced"
    activate(site, *STORES, skipped=[site.url(one) for one in STORES])
    site.publish()


def test_a_store_that_was_filled_again_while_the_site_ran_counts(site):
    come_back(site, 0)
    empty(site, "two")
    site.start(*STORES)
    site.publish()
    site.cluster.run(4)
    site.cluster.kill_node()
    come_back(site)
    site.publish()
    assert consents(site) == [""]


def test_a_store_that_is_added_to_a_fenced_site_needs_no_consent(site):
    come_back(site)
    with outage(Path(site.directory / "two")):
        site.start(*STORES, "three")
        assert refusal(site) == "site_fenced"
        site.wait_for_hold("three", 1)
    site.cluster.run_until(lambda: site.cluster.status().retention.fence is None)


def test_one_silent_store_keeps_the_fence_up_until_it_answers(site):
    come_back(site)
    with outage(Path(site.directory / "two")):
        site.start(*STORES)
        assert refusal(site) == "site_fenced"
    site.cluster.run_until(lambda: site.cluster.status().retention.fence is None)
    site.publish()


@pytest.mark.parametrize("is_emptied", [False, True], ids=["not named", "empty"])
def test_only_a_logged_consent_goes_on_without_a_store_and_it_counts_once(site, is_emptied):
    cluster, lost = site.cluster, site.url("two")
    come_back(site)
    empty(site, "two")
    site.start("one")
    assert refusal(site) == "site_fenced"
    with pytest.raises(UnavailableError):
        Admin(cluster.connection, cluster.environment).backup.release_hold(lost)
    with pytest.raises(ConfigError):
        activate(site, "one", *["two"] * is_emptied)
    found = diagnose(cluster.connection, checks=list(Check), timeout_s=60, environment=cluster.environment)
    assert "site_fenced" in [one.code for one in found.findings]
    step = cluster.status().retention.fenced().steps[-1]
    assert (step.command, step.arguments[0]) == ("backup activate", "--skip-store")
    activate(site, "one", skipped=[lost])
    site.publish()
    assert consents(site) == [lost]
    cluster.kill_node()
    come_back(site)
    assert refusal(site) == "site_fenced"


def restored(site, **options):
    """Let a replacement of the site act without an archiver, and stop it."""
    site.restore(*STORES, **DEAD, **options)
    site.cluster.requester.publish(b"message")
    site.cluster.run(2 * SILENCE_S)
    site.cluster.start_node()
    site.cluster.requester.publish(b"an idle site is not silent")
    site.cluster.kill_node()


def replace(site, *names, cluster=None, source=None):
    stores = [ObjectStore(site.url(one), environment=site.cluster.environment) for one in names]
    restore_cluster(stores, cluster=cluster or str(uuid4()), source=source or site.uuid, **DEAD)


@pytest.mark.parametrize("seen", ["all", "without the record", "emptied"])
def test_a_restored_site_whose_archiver_has_never_run_does_not_act_behind_its_replacement(site, seen):
    restored(site)
    replace(site, "two")
    if seen == "emptied":
        empty(site, "two")
    come_back(site, 0)
    assert refusal(site) == "site_fenced"
    site.start(*STORES[: 1 if seen == "without the record" else 2])
    site.cluster.run(2 * SILENCE_S)
    assert (refusal(site), consents(site)) == ("replaced" if seen == "all" else "site_fenced", [])


def test_a_restored_site_goes_on_once_the_stores_of_its_restore_have_answered(site):
    restored(site, skipped=[site.url("two")])
    come_back(site)
    with outage(Path(site.directory / "two")):
        site.start("two", "one")
        at = site.cluster.requester.publish(b"message")
        site.wait_for_hold("one", at)
    assert consents(site) == [""]


@pytest.mark.parametrize("lost", [STORES[:1], STORES], ids=["one", "all"])
def test_a_restored_site_goes_on_without_a_store_of_its_restore_only_by_consent(site, lost):
    restored(site)
    empty(site, *lost)
    come_back(site)
    site.start(*STORES)
    assert refusal(site) == "site_fenced"
    activate(site, *STORES, skipped=[site.url(one) for one in lost])
    site.cluster.requester.publish(b"message")
    assert consents(site) == [" ".join(map(site.url, lost))]


def test_a_founder_does_not_begin_behind_the_replacement_of_its_cluster(site):
    replace(site, *STORES, cluster=(first := str(uuid4())))
    replace(site, *STORES, source=first)
    with pytest.raises(ConfigError) as raised:
        replace(site, *STORES, cluster=first)
    assert problem_of(raised.value).code == "replacement_finished"


def unchecked(site, *stores, skipped=()):
    """Return the last step of an activation that has had nothing to compare."""
    with pytest.raises(ConfigError) as raised:
        activate(site, *stores, skipped=[site.url(one) for one in skipped])
    assert problem_of(raised.value).code == "activation_unchecked"
    return problem_of(raised.value).steps[-1]


def fill_again(site, *stores):
    empty(site, *stores)
    for _ in range(2):
        site.program.kill()
        site.start(*STORES)
        site.cluster.run(4 * SILENCE_S)
    assert all(any(site.directory.glob(f"{one}/clusters/{site.uuid}/log/*")) for one in stores)


def test_a_replaced_site_stays_closed_if_its_stores_are_emptied_or_skipped(site):
    come_back(site, 0)
    site.start(*STORES)
    replace(site, *STORES)
    fill_again(site, *STORES)
    unchecked(site, *STORES, skipped=STORES)
    unchecked(site, *STORES)
    unchecked(site, *STORES, skipped=STORES[:1])
    site.program.kill()
    site.start(*STORES, "new")
    site.cluster.run(SILENCE_S)
    assert unchecked(site, "new", skipped=STORES).command == "backup restore"
    assert refusal(site) == "replaced"
    site.program.kill()
    site.restore("new", is_replacement=True, skipped=[site.url(one) for one in STORES])
    site.cluster.requester.publish(b"message")


def test_a_closed_site_opens_without_an_emptied_store_only_by_consent(site):
    come_back(site, 0)
    site.start(*STORES)
    Admin(site.cluster.connection, site.cluster.environment).change(
        "POST", "/v1/backup/close", take_lease=True
    )
    fill_again(site, "two")
    assert unchecked(site, *STORES).arguments == ("--skip-store", site.url("two"))
    activate(site, *STORES, skipped=[site.url("two")])
    site.publish()


def test_a_copy_stays_inactive_without_a_store_of_its_restore(site):
    site.restore(*STORES)
    site.start("own")
    site.wait_for_hold("own", site.publish())
    unchecked(site, *STORES, skipped=STORES)
    unchecked(site, "own", skipped=STORES)
    assert site.cluster.status().retention.are_gateways_off
