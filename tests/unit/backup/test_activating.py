"""The activation of a copy replaces the cluster that acts. That one runs stepped, with its real archiver."""

from uuid import uuid4

import pytest
from sequencer._problems import problem_of
from sequencer.backup import StoredActivation, read_origin, replacement_of, restore_cluster
from sequencer.errors import ConfigError, RejectedError, UnavailableError
from sequencer.object_store import ObjectStore
from support.logs.stored import DEAD, damage
from support.stepped.backup import Backup


class Site(Backup):
    """The original, and the stores' part of restores and activations."""

    def __init__(self, directory):
        super().__init__(directory)
        self.start("one")
        self.wait_for_hold("one", self.publish())
        self.store = ObjectStore(self.url("one"), environment=self.cluster.environment)

    def copy(self, source=None, **options):
        restore_cluster([self.store], cluster=(name := str(uuid4())), source=source or self.uuid, **options)
        return name

    def activate(self, copy, instead_of=None):
        end = read_origin(self.store, copy).start
        StoredActivation([self.store], copy, end, instead_of=instead_of).prepare()

    def refused(self, copy, instead_of=None):
        """Return the cluster that the advice of the refusal names."""
        with pytest.raises(ConfigError) as raised:
            self.activate(copy, instead_of)
        problem = problem_of(raised.value)
        assert problem.code == "original_may_act"
        assert problem.steps[-1].arguments == ("--instead-of", problem.facts["original"])
        return problem.facts["original"]

    def refusal(self):
        with pytest.raises((UnavailableError, RejectedError)) as raised:
            self.cluster.requester.publish(b"pay out")
        return raised.value.kind


@pytest.fixture
def site(tmp_path):
    return Site(tmp_path)


def test_a_running_original_goes_on_until_a_person_names_it_and_is_closed_before_the_copy_acts(site):
    copy = site.copy()
    assert site.refused(copy) == site.refused(copy, instead_of=copy) == site.uuid
    assert replacement_of(site.store, site.uuid) is None
    site.publish()
    site.activate(copy, site.uuid)
    assert site.refusal() == "replaced"
    site.activate(copy)


def test_an_original_that_returns_right_behind_the_activation_is_fenced(site):
    copy = site.copy()
    site.program.kill()
    site.cluster.kill_node()
    site.activate(copy, site.uuid)
    site.cluster.start_node()
    assert site.refusal() == "site_fenced"


@pytest.mark.parametrize("is_damaged", [False, True], ids=["intact record", "damaged record"])
@pytest.mark.parametrize("is_restored", [False, True], ids=["activated copy", "replacement"])
def test_a_copy_takes_the_place_of_the_successor_of_its_original(site, is_restored, is_damaged):
    copy = site.copy()
    site.program.kill()
    successor = site.copy(**DEAD if is_restored else {})
    if not is_restored:
        site.activate(successor, site.uuid)
    if is_damaged:
        damage(site.directory / "one" / "clusters" / site.uuid / "replaced.json")
    assert site.refused(copy, site.uuid) == successor
    site.activate(copy, successor)
    assert replacement_of(site.store, successor) == copy


def test_a_copy_of_an_inactive_copy_replaces_the_original_for_both(site):
    first = site.copy()
    second = site.copy(first)
    site.program.kill()
    site.activate(second, site.refused(second))
    assert (replacement_of(site.store, site.uuid), site.refused(first, site.uuid)) == (second, second)


def test_a_damaged_record_without_a_successor_admits_one_copy(site):
    first, second = site.copy(), site.copy()
    site.program.kill()
    (site.directory / "one" / "clusters" / site.uuid / "replaced.json").write_bytes(b"{")
    site.activate(first, site.uuid)
    assert site.refused(second, site.uuid) == first
