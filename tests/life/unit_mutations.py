"""Faults that unit tests plant by `life.planting`, to show that they would notice them."""

from life.planting import Mutation, borrow, insert, omit, replace

MUTATIONS = {
    # A replica rests although it has work.
    "rest-misses-its-schemas": Mutation(replace("(service, timer, _)", "(service, timer, [])")),
    "rest-misses-its-timer": Mutation(replace("(service, _, schemas)", "(service, 2**63, schemas)")),
    "rest-never-ends": Mutation(omit()),
    "leader-learns-of-no-timer": Mutation(replace("report(position, _)", "report(position, 2**63)")),
    # The cost of a comparison grows with the number of versions.
    "each-message-scans-all-classes": Mutation(
        borrow("scan"), insert("from life.planting import NOTES\nscan(NOTES['machines'], {})")
    ),
}
