"""Faults that the project once had, planted again by `life.planting`. The histories must find each one."""

from life.planting import Mutation, always, borrow, insert, omit, replace, returns

MUTATIONS = {
    # Wrong books.
    "undecodable-attribute-is-reset": Mutation(always(False), hint=16, needs="enum.*large"),
    "rollback-to-the-first-version": Mutation(returns(1), hint=14, needs="promote.*promote.*rollback"),
    "operator-returns-to-the-first-version": Mutation(
        replace("changes[-1] if is_known else None", "changes[0] if is_known else None"),
        hint=56,
        needs="promote.*promote.*rollback.*is_kubernetes=True",
    ),
    "new-attribute-is-dropped-silently": Mutation(always([]), hint=2, needs="points"),
    "wrong-copy-of-the-state-is-trusted": Mutation(always(True), hint=141, needs="wrong previous"),
    "rollback-admits-newer-messages": Mutation(always(False), hint=136, needs="schema.*newest"),
    "rewind-is-not-checked": Mutation(returns(None), returns(None), hint=76, needs="promote.*rewind"),
    "version-is-promoted-unseen": Mutation(always(False, 3, 2), hint=55, needs="force promote unseen"),
    "replica-continues-a-discarded-state": Mutation(omit(), hint=199, needs="force promote discarding"),
    "replica-without-the-old-code-answers-for-it": Mutation(
        borrow("_, machines = _, _"),
        borrow("change(runner, _.clock, _, _)"),
        insert("change(runner, machines.clock, number, False); return True", "_(number)"),
        hint=7,
        needs="plan rollback",
    ),
    "returned-epoch-runs-the-new-code": Mutation(
        replace("machines[logged.version]", "machines[logged[1]]"), hint=130, needs="promote.*rollback"
    ),
    "old-code-needs-the-new-packages": Mutation(returns(False), returns(()), hint=48, needs="dependency"),
    "old-version-answers-queries": Mutation(
        borrow("_ if _ else _.holding"),
        borrow("_(mode)"),
        replace("query.at_least < position", "query.at_least < position or mode is type(mode).holding"),
        replace(
            "answer(one.id, newest, payload, applied=position, a=schema, b=version)",
            "answer(one.id, max(newest, one.at_least), payload, applied=max(position, "
            "one.at_least + 8), a=schema, b=version)",
        ),
        hint=10,
        needs="query",
    ),
    "announced-service-misses-its-first-frame": Mutation(
        insert("start = start and type(start)(start[1], *start[1:])", "start is not None"), hint=3
    ),
    "history-is-left-out": Mutation(
        insert("start = start and type(start)(start[0] or start[1], *start[1:])", "start is not None"), hint=8
    ),
    # The service stops, and stays down.
    "pending-timer-is-dropped-silently": Mutation(always(False), hint=15, needs="(renamed|new) timer"),
    "second-halt-exports-the-first": Mutation(always(False, 2), hint=6, needs="poison.*skip.*poison"),
    "no-take-over-behind-a-cancel": Mutation(
        replace("_((_ for _ in _ if _ > epoch), default=0)", "epoch + 1"),
        hint=212,
        needs="poison.*cancel.*take over",
    ),
    "nobody-succeeds-in-a-take-over-behind-a-rewind": Mutation(
        replace("open_outputs(_(replica))", "open_outputs(replica)"),
        hint=53,
        needs="rewind.*take over|force promote.*crash active.*rewind",
    ),
    "halted-version-cannot-be-left": Mutation(returns(None), hint=6, needs="poison"),
    "later-skip-beats-a-take-over": Mutation(
        replace("frames[begin:_]", "frames[begin:]"), hint=24, needs="skip again"
    ),
    "operator-deletes-the-active-version": Mutation(
        replace("(_, following)", "(following,)"), hint=18, needs="deploy.*is_kubernetes=True"
    ),
    # A bad version passes.
    "state-is-not-compared": Mutation(always(False), hint=169, needs="wrong state"),
    "queries-are-not-compared": Mutation(always(True, 2), hint=19, needs="wrong query"),
    "invariants-do-not-run": Mutation(returns([]), hint=88, needs="broken invariant"),
    "restart-erases-differences": Mutation(returns(None), hint=4, needs="examine.*lose disk"),
    "expectation-hides-long-text": Mutation(
        replace("[leaf for leaf in leaves if counts]", "[str(leaf)[:200] for leaf in leaves if counts]"),
        hint=14,
        needs="wrong long text",
    ),
    "converted-state-has-no-digest": Mutation(returns(1), hint=194, needs="random migration"),
    "timer-payloads-are-not-decoded": Mutation(returns(None), hint=13, needs="timer payload"),
    "failing-code-passes-its-check": Mutation(
        borrow("return _.halt"),
        insert("if follower.halt: return True", "_ = follower"),
        hint=43,
        needs="patch",
    ),
    # A good version fails, or a status is not true.
    "trial-begins-in-an-earlier-epoch": Mutation(
        always(True, 1), omit(), hint=71, needs="fee.recompute.*equal.previous"
    ),
    "version-is-blamed-for-an-earlier-one": Mutation(
        replace("(found, _) == (version, _) and _", "found < version"),
        hint=14,
        needs="wrong.*deploy.*promote",
    ),
    "timer-can-never-be-removed": Mutation(
        borrow("active.get(name)"),
        borrow("yield mismatch"),
        insert(
            "for name in active:\n    if 'timers(' in name and name not in own(): yield mismatch",
            "own().items()",
        ),
        hint=51,
        needs="renamed timer",
    ),
    "failure-burns-the-version-number": Mutation(always(True, 2), hint=14, needs="fixed"),
    "halted-service-is-up": Mutation(replace("_ and a and b", "a and b"), hint=0, needs="poison"),
    "replay-cannot-pass-a-take-over": Mutation(
        replace("end if _ else _", "end"), hint=38, needs="poison.*force promote.*take over"
    ),
    "any-old-manifest-rolls-back": Mutation(
        returns(""), hint=59, needs="promote.*jump days.*is_kubernetes=True"
    ),
}
