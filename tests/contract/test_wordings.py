"""Both distributions decide by the code of a halt, and read its sentence only if it has none."""

import msgspec
import pytest
from sequencer import _wordings
from sequencer.node.service_status import ConnectedReplica, Halt, HaltCode
from sequencer_operator.node_answers import halt_of


def decisions(reason, halt=None):
    """Return whether a skip helps and whether replicas differ, if both distributions agree."""
    replica = ConnectedReplica(replica=1, is_active=True, halted_at=80, reason=reason, halt=halt)
    code = halt_of(msgspec.to_builtins(replica)).code
    assert (code != "input_failed", code == "state_disputed") == (
        replica.needs_other_code,
        replica.is_disputed,
    )
    return not replica.needs_other_code, replica.is_disputed


@pytest.mark.parametrize("reason", [_wordings.NO_SKIP, _wordings.DISPUTED, _wordings.STILL_RUN, "KeyError"])
def test_both_distributions_read_the_sentence_of_a_halt_only_if_it_has_no_code(reason):
    assert decisions(f"{reason}: more") == (reason == "KeyError", reason == _wordings.DISPUTED)
    for code in (*HaltCode, "of_a_later_release"):
        found = decisions(reason, Halt(position=80, code=code, cause=""))
        assert found == (code == HaltCode.INPUT_FAILED, code == HaltCode.STATE_DISPUTED)
