"""The operator leaves a repair alone, and its ways back stay as they were.

Input: the plans of a service whose history gets a repair, as a node describes it. Checked: pods, status and rollbacks.
"""

from dataclasses import replace

import pytest
from sequencer_operator.node_answers import _logged_switch
from support.operator.till import Till


def repair(till, outcome):
    log, epoch = till.log, till.log.epoch + 1
    found = {
        "at": 1000 * epoch,
        "epoch": epoch,
        "version": log.version,
        "continues": log.version,
        "time_ns": 0,
    }
    found |= {
        "kind": "repair",
        "method": "transfer",
        "outcome": outcome,
        "image": log.image,
        "previous_image": "",
    }
    history = (*(one for one in log.history if one.epoch < epoch), _logged_switch(found))
    begun = {"epoch": epoch, "base_epoch": epoch} if outcome == "converted" else {}
    till.log = replace(log, newest_epoch=epoch, history=history, **begun)
    return till.settle()


@pytest.mark.parametrize("outcome", ["converted", "void"])
def test_a_repair_behind_a_rollback_changes_no_pod_and_brings_no_version_back(outcome):
    till = Till().apply(2)
    assert till.roll_back()["phase"] == "Returned"
    before = till.state(), till.sets(), till.status["rollback"]
    for step in ("pending", outcome):
        repair(till, step)
        assert (till.state(), till.sets(), till.status["rollback"]) == before
    assert till.apply(3).state() == (3, ["bank:3"], None)


def test_a_rollback_behind_a_repair_returns_to_the_version_before():
    till = repair(Till().apply(2), "converted")
    assert (till.roll_back()["phase"], till.log.version) == ("Returned", 1)
