"""Faults of the host of readers, planted by `life.planting`. The histories must find each one."""

from life.planting import Mutation, always, borrow, insert, omit, replace, returns

MUTATIONS = {
    # The target fences.
    "stale-instance-claims": Mutation(
        omit(),
        always(False),
        insert("await __import__('asyncio').sleep(1)"),
        hint=18,
        needs="pause_in_request",
    ),
    "unclear-commit-is-repeated": Mutation(
        borrow("_(_.read_checkpoint)"),
        replace(
            "await call(sink.commit, effects, old, new)",
            "try: await call(sink.commit, effects, old, new)\n"
            "except ConnectionResetError: await sink.commit(effects, await sink.read_checkpoint(), new)",
        ),
        hint=1,
        needs="lost_answers",
    ),
    "effects-of-a-failed-batch-stay": Mutation(
        replace("effects = []", "try: effects\nexcept AttributeError: effects = []"), hint=1, needs="poison"
    ),
    # The cursor.
    "cursor-moves-before-the-effect": Mutation(
        borrow("_.advance(_, _.to_text().encode())"),
        borrow("_.after(anchor)"),
        insert(
            "turn.advance(anchor[1], begin(checkpoint, origins).after(anchor).to_text().encode())",
            "begin(checkpoint, origins, _(turn.facts.skips))",
        ),
        hint=5,
        needs="outage",
    ),
    "cursor-stays-at-the-last-message": Mutation(always(True), hint=1),
    "checkpoint-passes-waiting-messages": Mutation(
        borrow("waiting[:_]"), replace("_[-1][:3]", "waiting[-1][:3]"), hint=1, needs="pay"
    ),
    # Restores and rebuilds.
    "sink-ahead-goes-on": Mutation(
        returns(None),
        replace("copy(old, a=position, anchor=_)", "copy(old, a=position, anchor=None)"),
        replace("copy(old, a=position, anchor=_)", "copy(old, a=position, anchor=None)"),
        hint=4,
        needs="restore",
    ),
    "idle-sink-counts-as-ahead": Mutation(always(True, 2), hint=14, needs="restore"),
    "another-restore-counts-as-an-ancestor": Mutation(
        replace("(*_, *other)", "other"), hint=173, needs="restore"
    ),
    "rebuild-is-done-twice": Mutation(returns(False), hint=11, needs="rebuild"),
    "old-cluster-repeats-a-rebuild": Mutation(
        borrow("is_foreign and _"),
        replace("is_new or is_due", "is_new or is_foreign or is_due"),
        hint=65,
        needs="rebuild.*restore",
    ),
    "rebuild-is-missed": Mutation(returns(True), hint=14, needs="rebuild"),
    "lost-target-goes-on-at-the-cursor": Mutation(
        replace("_ if _ else cursor", "cursor"), hint=22, needs="lose_target"
    ),
    # Poisoned messages.
    "outage-counts-as-poison": Mutation(returns(False), hint=20, needs="outage"),
    "first-of-the-batch-is-blamed": Mutation(always(False), hint=3, needs="poison"),
    "undecodable-message-is-skipped": Mutation(
        replace(
            "yield handler, decode(item), delivery",
            "if item[-1] != b'\\xc1': yield handler, decode(item), delivery",
        ),
        hint=11,
        needs="poison",
    ),
    # Results.
    "cursor-passes-an-open-call": Mutation(omit(), hint=8, needs="hang"),
    "timeout-gives-no-result": Mutation(omit(), hint=8, needs="hang"),
    "deadline-counts-from-the-delivery": Mutation(replace("_ + deadline - _", "deadline"), hint=8),
    "refused-result-is-dropped": Mutation(returns(None), hint=15, needs="full_log"),
    "calls-have-no-limit": Mutation(omit(), hint=8, needs="hang"),
    "untried-forgets-earlier-instances": Mutation(always(True), hint=8, needs="hang"),
    # Keys.
    "outputs-of-one-cause-share-a-key": Mutation(
        replace("_ if is_output else 0", "1 if is_output else 0"), hint=1, needs="pay"
    ),
    "key-is-the-position": Mutation(replace("_ if _ else 0", "0"), hint=4, needs="restore"),
    "key-lacks-the-cause": Mutation(
        replace("delivery(a, b, c, _, d, e)", "delivery(a, b, c, 0, d, e)"), hint=4, needs="restore"
    ),
    "key-depends-on-the-start": Mutation(
        borrow("_.since if _ else _"),
        borrow("_(checkpoint, a=_, b=_, c=_)"),
        replace(
            "delivery(a, b, c, cause, d, sequence if is_output else 0)",
            "delivery(a, b, c, cause, d, sequence if is_output and cause >= checkpoint.since else 0)",
        ),
        hint=109,
        needs="restore",
    ),
}
