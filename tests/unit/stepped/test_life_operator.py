"""Histories of the operator: short ones that once failed, and the machinery of `make life-operator`."""

import pytest
from life.operator import search
from life.operator.steps import Setting
from life.steps import parse


def history(words, **setting):
    """Return a setting and steps; `#` precedes a step's dice."""
    parts = [word.partition("#") for word in words.split(", ")]
    return Setting(1, **setting), [parse(word, int(dice or 0)) for word, _, dice in parts]


UPGRADING = "settle, upgrade, until:Restarting, wait:one"
ONCE_FAILED = {
    "two clusters are created at once": history("second, settle"),
    "the operator dies before it has recorded the ports": history("second, operator:killed#1, settle"),
    "a drain of the member that is upgraded": history(
        f"{UPGRADING}, drain:busy, settle, heal", catch_up_ticks=2, member_timeout_s=60
    ),
    "the operator is away before it has compared a member": history(
        f"{UPGRADING}, operator:away, wait, wait:long, operator:back"
    ),
    "a good image follows one that cannot be pulled": history("settle, upgrade:missing, settle, upgrade"),
    "a node is deleted while it pulls an image": history(
        "settle, upgrade, until:Pulling, lose_node, settle", replaces_lost=False
    ),
    "an upgrade waits for a member": history(
        "settle, fail, wait:one, fail#1, wait:one, upgrade, settle", replicas=5, machines=5
    ),
    "a drain follows the loss of a node of a member with a volume": history(
        "settle, lose_node, drain#1, wait", has_volumes=True
    ),
    "a StatefulSet is created again while an image is on trial": history(
        "settle, upgrade:diverging, until:Restarting, wait:one, delete:StatefulSet#2, settle",
        catch_up_ticks=2,
    ),
    "another member is drained while an image is on trial": history(
        "settle, upgrade:diverging, until:Pulling, drain#1, wait:one, wait:one, heal, settle"
    ),
    **{
        f"a disk is lost while another member is {image}, and the end {end}": history(
            f"settle, upgrade:{image}, until:Restarting, wait:one, lose_disk#5, {last}", catch_up_ticks=2
        )
        for image in ("lagging", "diverging")
        for end, last in (("comes at once", "wait:one"), ("comes later", "settle"))
    },
    "all members get new addresses while an image is on trial": history(
        "settle, upgrade:lagging, readdress:all, settle"
    ),
    "one of five members diverges, and another one loses its volume": history(
        "settle, upgrade:diverging, until:Restarting, wait:one, lose_disk#5",
        replicas=5,
        machines=5,
        has_volumes=True,
    ),
    "a restart is due while three members are to become one": history(
        "settle, scale:5, restart, wait#5, scale:1", has_volumes=True
    ),
    "a new member gets the ports of a cluster whose record is deleted": history(
        "second, settle, delete:record#5, scale:5#1", machines=6
    ),
    "a member moves to an address that the others do not know": history(
        "settle, readdress#1", replaces_lost=False
    ),
    "the configuration is deleted before the upgrade of a member": history(
        "settle, upgrade, fail, delete:config", replicas=1
    ),
    "a member cannot be scheduled while an image is on trial": history(
        "settle, upgrade:lagging, until:Restarting, wait:one, lose_node#1, wait, delete:StatefulSet#5",
        has_volumes=True,
    ),
    "a member joins before another one is compared": history(
        "settle, upgrade:diverging, until:Restarting, wait:one, lose_node#5, settle",
        replicas=5,
        machines=6,
        catch_up_ticks=2,
    ),
    "the last member with the previous image is lost": history(
        "settle, upgrade, until:Comparing, wait:one, lose_node#1, settle", replaces_lost=False
    ),
    "the pods that pull an image have sidecars": history("settle, upgrade, settle", has_sidecars=True),
    "no node is free for more members": history("settle, scale:5, settle"),
    "the record is deleted before a member joins": history("settle, scale:5, delete:record", machines=5),
    "the record is deleted while a member leaves": history(
        "settle, scale:5, settle, scale:3, until:Leaving, delete:record", machines=5
    ),
}


@pytest.mark.parametrize("name", ONCE_FAILED)
def test_a_history_that_once_failed(name):
    outcome = search.play_steps(*ONCE_FAILED[name])
    assert not outcome.broken, f"{outcome.story}\n{outcome.text}"


@pytest.mark.parametrize("name", [one for one in ONCE_FAILED if "the ports" in one])
def test_a_conflict_of_ports_from_an_earlier_operator_ends(name, monkeypatch):
    # Earlier operators saw only the ports in records.
    monkeypatch.setattr("sequencer_operator.observe.objects.identity_from_status", lambda *_: None)
    test_a_history_that_once_failed(name)


def test_a_seed_repeats_its_history():
    assert search.play(3, tells=True).story == search.play(3, tells=True).story
