"""The tests' helper repeats a transfer of the leadership that came to nothing, and hides no other error."""

import pytest
from sequencer_operator.node_admin import OrderRefusedError
from support.processes.leadership import hand_over


@pytest.mark.parametrize("to", [2, None])
def test_it_asks_until_the_leader_has_changed(to):
    leaders = [1]
    outcomes = [
        "begun, and given up",
        AssertionError("No new leader was elected within 10 s, so the old one continues."),
        OrderRefusedError("not_leader", "this node is not the leader"),
        "done",
    ]

    def ask():
        if isinstance(outcome := outcomes.pop(0), Exception):
            raise outcome
        leaders.append(1 if outcomes else 2)
        return outcome

    assert hand_over(lambda: leaders[-1], to, ask) == "done"


def test_another_error_is_passed_on():
    def ask():
        raise OrderRefusedError("stale_epoch", "another holder has the lease")

    with pytest.raises(OrderRefusedError, match="another holder"):
        hand_over(lambda: 1, 2, ask)
