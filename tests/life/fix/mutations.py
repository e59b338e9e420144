"""Faults of a FIX gateway, planted by `life.planting`. A variant of a focused history must find each one."""

from life.fix.steps import focused_seed
from life.planting import Mutation, always, borrow, insert, omit, replace, returns

MUTATIONS = {
    # Each outgoing number is a frame first.
    "reply-leaves-before-its-frame": Mutation(
        borrow("write(_, _)"),
        borrow("_(next_out)"),
        borrow("clocks()"),
        replace("reject = made", "reject = made; write((next_out, 1, clocks()[0], *reject), clocks())"),
        hint=focused_seed("orders", 0),
    ),
    "gateway-speaks-without-its-lease": Mutation(always(False, 3), hint=focused_seed("lease", 1)),
    "absent-counterparty-gets-no-numbers": Mutation(
        borrow("_.is_logged_on, _ = False, _"),
        insert("if not session.is_logged_on: return", "session.changes[-1]"),
        hint=focused_seed("orders", 0),
    ),
    # An incoming number counts with its command.
    "mark-counts-without-its-command": Mutation(
        borrow("_.expected = _.stated"),
        insert("session.expected = mark.stated or session.expected", "_(session, _, _, mark.received, _, _)"),
        hint=focused_seed("refusals", 2),
    ),
    "publishing-goes-on-behind-a-refusal": Mutation(always(False), hint=focused_seed("refusals", 2)),
    "session-stays-ahead-of-the-log": Mutation(returns(None), hint=focused_seed("refusals", 2)),
    "session-returns-before-the-probe": Mutation(
        borrow("settle()"), replace("_(_)", "settle()"), hint=focused_seed("refusals", 5)
    ),
    "cancel-has-no-grace": Mutation(returns(True), hint=focused_seed("absence", 0)),
    "cancel-is-repeated": Mutation(omit(), hint=focused_seed("absence", 0)),
    "cancel-never-comes": Mutation(returns(None), hint=focused_seed("absence", 0)),
    "session-that-leaves-the-file-keeps-its-orders": Mutation(always(None), hint=focused_seed("removal", 0)),
    "connection-outlives-an-interlude": Mutation(always(False), hint=focused_seed("interlude", 0)),
    "warm-gateway-counts-records-in-flight": Mutation(omit(), hint=focused_seed("lease", 4)),
    "stop-of-the-gateway-counts-as-a-burst": Mutation(
        borrow("_ = now"), replace("paused = _", "paused = now"), hint=focused_seed("stopped gateway", 1)
    ),
    # An order that its service does not handle gets one reject.
    "notice-gets-no-reject": Mutation(returns(None), hint=focused_seed("notices", 0)),
    "next-gateway-repeats-a-reject": Mutation(always(False), hint=focused_seed("notices", 0)),
    "reject-in-flight-is-repeated": Mutation(omit(), hint=focused_seed("slow notices", 2)),
    "dropped-reject-counts-as-published": Mutation(returns(None), hint=focused_seed("notices", 14)),
    "any-service-rejects-an-order": Mutation(
        replace("answering(_, schema, answers)", "answering({}, schema, answers)"),
        hint=focused_seed("notices", 0),
    ),
    "late-notice-loses-its-order": Mutation(
        insert("return max(command, checked_at)", "checked_at > command"), hint=focused_seed("notices", 0)
    ),
    "trimmed-order-blocks-the-rejects": Mutation(always(True, 1), hint=focused_seed("trimmed notices", 0)),
    "halted-service-gets-orders": Mutation(returns(None), hint=focused_seed("halt", 0)),
    # Everything that decides numbers is in the log.
    "changed-mapping-is-not-noticed": Mutation(always(False), hint=focused_seed("altered code", 1)),
    "failed-report-is-skipped": Mutation(omit(), hint=focused_seed("failing mapping", 0)),
    "snapshot-is-saved-in-doubt": Mutation(
        replace("None if _ else saved", "saved"), hint=focused_seed("failing mapping", 1)
    ),
    "state-depends-on-the-classes-of-the-code": Mutation(
        borrow("time = stamp"), insert("time = stamp"), hint=focused_seed("old code", 1)
    ),
    # A reset loses no report, and lets no order run again.
    "order-runs-behind-the-logout": Mutation(omit(), hint=focused_seed("logout", 1)),
    "reset-discards-unsent-reports": Mutation(
        borrow("_(_.next_out)"),
        replace("_[session.name]", "session.next_out"),
        hint=focused_seed("end of a period", 1),
    ),
    "long-absence-loses-reports": Mutation(always(True, 1), hint=focused_seed("absent reset", 1)),
    "logon-counts-as-a-resend": Mutation(
        borrow("_(number)"),
        insert("delivered = number", "_ >= delivered"),
        hint=focused_seed("absent reset", 1),
    ),
    "one-sided-reset-is-not-noticed": Mutation(returns(None), hint=focused_seed("one-sided reset", 0)),
    "late-reset-needs-a-person": Mutation(always(True, 2, 2), hint=focused_seed("one-sided reset", 0)),
    "skipped-reports-are-not-noticed": Mutation(returns(None), hint=focused_seed("one-sided reset", 3)),
    "gap-fill-counts-before-the-hold": Mutation(always(False), hint=focused_seed("crowded reset", 3)),
    "resend-precedes-its-request-in-the-log": Mutation(always(False), hint=focused_seed("cut resend", 5)),
    "request-for-unsent-reports-is-forgotten": Mutation(
        always(False, 3, 3), hint=focused_seed("cut resend", 5)
    ),
    "report-leaves-before-a-number-counts": Mutation(returns(False), hint=focused_seed("early report", 2)),
    "second-reset-leaves-the-doubt": Mutation(returns(None), hint=focused_seed("second reset", 0)),
    "end-of-a-period-counts-as-new-hours": Mutation(always(True, 2), hint=focused_seed("late terms", 0)),
    "buffers-count-as-delivered": Mutation(
        borrow("_(next_out)"),
        replace("below, guard = _, own", "below, guard = next_out, own"),
        hint=focused_seed("deaf end", 0),
    ),
    "closed-socket-gets-the-reports": Mutation(
        borrow("_(next_out)"),
        insert("delivered = next_out", "_ >= delivered"),
        hint=focused_seed("abandoned logon", 0),
    ),
    "logout-counts-as-a-proof": Mutation(
        borrow("_(next_out)"),
        borrow("_ >= delivered"),
        insert("if is_parting: delivered = next_out", "_ if is_parting else _"),
        hint=focused_seed("deaf logout", 1),
    ),
    "rebuilt-part-ends-within-a-frame": Mutation(omit(), hint=focused_seed("small parts", 3)),
    "orders-of-the-day-before-run-again": Mutation(returns(False), hint=focused_seed("one-sided reset", 1)),
    "repair-lacks-carried-reports": Mutation(
        replace("position + _", "position"), hint=focused_seed("absent reset", 0)
    ),
    # After a restore, no session continues by itself.
    "restore-skips-no-numbers": Mutation(replace("_ + more", "more"), hint=focused_seed("restore", 0)),
    "lost-restores-are-not-counted": Mutation(always(1), hint=focused_seed("two restores", 2)),
    "restore-holds-no-session": Mutation(
        replace("_ = by_restore = True", "by_restore = True"), hint=focused_seed("restore", 0)
    ),
    "lost-orders-run-again": Mutation(replace("(_, 0)", "(0, 0)"), hint=focused_seed("restore", 2)),
    "repeated-report-has-no-flag": Mutation(always(False), hint=focused_seed("restore", 0)),
    "lost-session-begins-anew": Mutation(
        replace("restore = facts.newest", "restore = type(facts)().newest"),
        hint=focused_seed("lost session", 7),
    ),
    "lost-day-begins-anew": Mutation(always(False), hint=focused_seed("lost period", 16)),
    # A resent message has its original content.
    "gap-fill-passes-missing-messages": Mutation(
        borrow("write(_, clocks)"),
        borrow("continue_in(_)"),
        replace("_(number, _)", "write((number, 1, clocks[0], b'', b''), clocks); continue_in(0)"),
        hint=focused_seed("lost files", 0),
    ),
    "resend-has-the-time-of-now": Mutation(
        replace("write(entry, clocks)", "write((*entry[:2], clocks[0], *entry[3:]), clocks)"),
        hint=focused_seed("orders", 0),
    ),
    "rebuilt-files-are-not-checked": Mutation(
        replace("(number, _) == trusted[1:]", "number == trusted[1]"), hint=focused_seed("altered code", 2)
    ),
    "repair-ignores-changes-of-terms": Mutation(omit(), hint=focused_seed("lost files", 2)),
    "repair-stops-at-a-lost-history": Mutation(always(True, 2, 1), hint=focused_seed("lost history", 1)),
    # A slow counterparty has a cursor, not a queue.
    "slow-reader-gets-a-queue": Mutation(returns(None), hint=focused_seed("slow reader", 0)),
    "reset-socket-gets-bytes": Mutation(always(False, 2), hint=focused_seed("breaks", 1)),
    # Passwords and failed logons never enter the log.
    "password-enters-the-log": Mutation(
        borrow("_.publish(step(name, own, kind, _, _, _, _))"),
        borrow("_ and _ and publisher.is_ready"),
        insert("if publisher.is_ready: publisher.publish(step(name, own, kind, 0, 0, data, ()))", "_(data)"),
        hint=focused_seed("orders", 0),
    ),
    "wrong-password-gets-an-answer": Mutation(returns(""), hint=focused_seed("stranger", 0)),
}
