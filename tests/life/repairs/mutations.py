"""Faults of repairs, planted by `life.planting`. The histories must find each one."""

from life.planting import Mutation, always, omit, replace

MUTATIONS = {
    # Decisions.
    "repair-changes-a-decision": Mutation(
        always(False), hint=22, needs="release 400.*withdraw [a-z]+ 1.*repair"
    ),
    "repair-changes-a-late-decision": Mutation(always(False), hint=72, needs="overdraws"),
    "repair-runs-an-input-with-a-notice": Mutation(
        omit(), hint=247, needs="fails, (trade [^,]*, )*trade [a-z]+ 1013"
    ),
    "repair-forgets-skips": Mutation(omit(), hint=3, needs="halts, bill"),
    "repair-changes-the-answers-of-keys": Mutation(omit(), hint=123),
    # Epochs.
    "repair-undoes-an-earlier-one": Mutation(
        always(False), hint=285, needs="roll_back.*repair None.*repair 1"
    ),
    "repair-rewrites-a-later-epoch": Mutation(
        omit(), hint=306, needs="release 70.*(release|roll_back).*repair [23]"
    ),
    "replay-compares-the-repaired-state": Mutation(replace("_ is None or _", "False"), hint=123),
    # Outputs that the service handles itself.
    "repair-books-its-own-wrong-output": Mutation(
        always(False), hint=313, needs="release 400 , (trade [^,]*, )*trade [a-z]+ 1050"
    ),
    "repair-leaves-a-wrong-output-to-handle": Mutation(always(False), hint=35, needs="rebate"),
}
