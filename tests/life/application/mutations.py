"""Faults by which an application once lost cents, planted again by `life.planting`.

The engine and the client are in Rust, and have no switches for faults. Their faults are planted in the Python code
that calls them.
"""

from life.planting import Mutation, always, borrow, insert, omit, replace, returns

MUTATIONS = {
    # Messages.
    "unhandled-input-is-dropped-silently": Mutation(
        replace("if _: f(_)", "f(4)"), hint=5, needs="garbage|skip"
    ),
    "invalid-output-is-committed": Mutation(replace("decode = _", "decode = len"), hint=7, needs="rare|long"),
    "unread-output-is-passed": Mutation(
        returns(True), returns([]), hint=14, needs="release (field|narrower)"
    ),
    # Timers.
    "timers-of-a-frame-share-their-ids": Mutation(
        borrow("_[_.position]"),
        replace(
            "made = context.take()",
            "from life.planting import NOTES\n"
            "made, seen = context.take(), NOTES.setdefault(context, [])\n"
            "seen.append(context.position)\n"
            "if seen[-1025:-1024] == [context.position]: made = None",
        ),
        hint=51,
        needs="crowd",
    ),
    "far-timer-halts": Mutation(omit(), hint=43, needs="far"),
    "skip-names-no-timer": Mutation(replace("_ or 0", "0"), hint=12, needs="rare later.*rare later"),
    # Snapshots.
    "renamed-attribute-is-dropped": Mutation(
        replace("load(running, body)", "[*load(running, body)][:0]"), hint=20, needs=r"attribute\+forgotten"
    ),
    "unsaved-snapshot-is-a-success": Mutation(always(True), hint=1, needs="fill_disk"),
    "full-disk-ends-the-replica": Mutation(replace("(_, other)", "other"), hint=1, needs="fill_disk"),
    # Tables.
    "conversion-ahead-misses-a-removal": Mutation(
        replace(
            "rows.apply(changes)", "written = type(changes)(); written.apply(changes); rows.apply(written)"
        ),
        hint=20,
        needs="attribute",
    ),
    # In a round, the canary itself would notice it.
    "row-is-migrated-twice-at-the-switch": Mutation(
        replace(
            "loaded = run(unpack, is_round)(data, known)",
            "from life.planting import NOTES\n"
            "loaded = run(unpack, is_round)(data, known)\n"
            "NOTES['is_switch'] = not is_round",
        ),
        replace(
            "found = migrate(rows, via, lost)",
            "from life.planting import NOTES\n"
            "found = migrate(migrate(rows, via, lost) if NOTES.get('is_switch') else rows, via, lost)",
        ),
        replace(
            "known = earlier",
            "from life.planting import NOTES\nknown = None if NOTES.get('is_switch') else earlier",
        ),
        hint=82,
        needs="attribute",
    ),
    "link-is-applied-to-the-wrong-tables": Mutation(omit(), always(False), hint=20, needs="attribute"),
    # Ways out.
    "divergence-needs-the-whole-past": Mutation(replace("_ or fallback", "fallback"), hint=233, needs="rule"),
    # Calls.
    "only-the-last-calls-survive-a-reconnect": Mutation(
        borrow("_(waiting)"),
        borrow("end(_, _, _, _)"),
        insert("for one in [*waiting][:-16]: end(one, None, 'position_unknown', None)"),
        hint=19,
        needs="burst",
    ),
    "call-ignores-its-notice": Mutation(returns(None), hint=57, needs="skip|rare"),
}
