"""The time before the first replica of a service that is announced: it has messages, and perhaps a history."""

import random

from life.log_facts import NAME, SERVICE
from life.releases import DEPOSIT, HOLD
from life.story import require
from sequencer._records._bodies import OwnerKind, schema_body
from sequencer._records._starts import expectation_body
from sequencer.types import FrameKind


def announce(history):
    """Send messages, announce the service, and send more. The replicas get no flag, so they must follow the log."""
    ground, log, setting = history.ground, history.log, history.ground.setting
    dice, requester = random.Random(setting.seed), ground.cluster.requester  # noqa: S311  # a test must be repeatable

    def traffic():
        for seconds in (1, 3600):
            history.customer.hold("ann", 3, seconds)
            history.customer.deposit("bob", dice.randint(20, 60))
        ground.run(dice.choice((0.3, 1.5)))

    history.story.tell(f"the service is {setting.start}", depth=0)
    for schema in (DEPOSIT, HOLD):
        body = schema_body(schema_id=schema, version=1, owner_kind=OwnerKind.CLASS, owner=0)
        requester.command(FrameKind.SCHEMA_REGISTRATION, body)
    traffic()
    if dice.random() < 0.5 and (setting.start == "announced" or setting.has_store):
        ground.trim()
    before = log.read().end
    result = history.command(["sequencer", "service", "expect", NAME], ground.flags)
    require(result.code == 0, "advice works", "the service cannot be announced")
    (record,) = ground.cluster.log.frames(before, FrameKind.CLUSTER_VERSION)
    log.reads_from = log.answers_from = record.end
    traffic()
    if setting.start == "history":
        # What a replica with `--start history` sends before it is killed.
        body = expectation_body({NAME: SERVICE}, stored_to=ground.cluster.status().retention.floor)
        requester.command(FrameKind.CLUSTER_VERSION, body, source_id=SERVICE)
        log.reads_from = 0
    if dice.random() < 0.5:
        ground.trim()
