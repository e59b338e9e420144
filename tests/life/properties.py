"""Compares the log and the answers to queries with the oracle, and judges each switch that has happened."""

from bisect import bisect_right
from collections import Counter
from itertools import zip_longest

from life.story import require


class Properties:
    """The properties that hold at any time, and what the steps have told them.

    Attributes:
        wishes: Versions that somebody has asked for, and that have not become active since.
        consents: Those of them that may drop data.
        consented: Releases that have begun to answer with such a consent.
        exposed: Releases whose canary has shown a difference, with the number of switches until then.
        line: The active release, behind those to which rollbacks lead.
    """

    def __init__(self, log, first):
        self._log, self._judged = log, 0
        self.wishes, self.consents, self.exposed, self.line = set(), set(), {}, [first]
        self.consented = set()

    def check(self):
        """Check the log so far, and return the oracle's books."""
        log = self._log
        books = log.books()
        for change in books.changes[self._judged :]:
            self._check_switch(change)
            self._judged += 1
        if log.outputs != books.outputs[: len(log.outputs)]:
            _explain(log.outputs, books.outputs)
        require(not books.unreadable, "answered once", f"the active version cannot read {books.unreadable}")
        require(not log.divergences, "replicas agree", f"see the reports at {log.divergences}")
        return books

    def check_queries(self, answers):
        """Check the answers to queries. Call it at the end: a later switch may begin in front of a halting input."""
        statements = self._log.statements()
        positions = [at for at, _ in statements]
        for position, fields, acknowledged in answers:
            text = f"a query behind the message at {acknowledged} is answered at {position}"
            require(position >= acknowledged, "queries are right", text)
            right = statements[bisect_right(positions, position) - 1][1]
            require(fields == right, "queries are right", f"{text} with {fields}, instead of {right}")

    def _check_switch(self, change):
        release, start = change.switch.release, change.switch.start
        what = f"{release} continues {change.before} at {change.at}"
        logged = self._log.starts.get(start, change.at)
        require(logged == change.at, "the earlier frame wins", f"{what}, but the log says at {logged}")
        require(release.version in self.wishes, "switches are wanted", f"{what}, and nobody has asked for it")
        require(
            not change.obstacles, "a bad version never passes", f"{what}, but cannot read {change.obstacles}"
        )
        # A version that is rewound before its first output never answers, so nobody has seen its data.
        is_allowed = not change.lost or release.version in self.consents or start in self._log.silent_rewinds
        require(is_allowed, "losses need consent", f"{what}, and drops {change.lost}")
        self.wishes.discard(release.version)
        if release.version in self.consents:
            self.consented.add(release)
        self.consents.discard(release.version)
        if start in self._log.returns:
            require(self.line[-2:-1] == [release], "a rollback returns to the version before", what)
            self.line.pop()
            return
        self.line.append(release)
        # Nothing can be compared with a version that has halted.
        mistakes = _mistakes(change.before, release, is_compared=change.at >= start)
        if self.exposed.get(release) == self._judged and change.at >= start:
            mistakes.append("a difference that its canary has shown")
        require(not mistakes, "a bad version never passes", f"{what}, with {', '.join(mistakes)}")


def _mistakes(before, release, *, is_compared):
    """Return the mistakes that the canary of a release must find, whatever the traffic."""
    old, new, is_dearer = before.rules, release.rules, "Receipt.fee" in release.expected
    has_migration = before.version in dict(release.shapes)
    found = {
        f"a {release.change}": has_migration and release.change in ("failing migration", "random migration")
    }
    if is_compared:
        found |= {
            "wrong receipts": (old.skew, old.memo) != (new.skew, new.memo),
            "a fee that is not declared": old.fee + old.surcharge != new.fee + new.surcharge
            and not is_dearer,
            # Behind an expected difference, the states are not compared.
            "wrong state": old.drift != new.drift and not release.expected,
            "a broken invariant": new.leak > 0,
        }
    return [name for name, is_there in found.items() if is_there]


def _explain(logged, right):
    """Raise the violation for the first output that differs."""
    found, wanted = next(pair for pair in zip_longest(logged, right) if pair[0] != pair[1])
    counts = Counter(cause for cause, _ in logged)
    counts.subtract(cause for cause, _ in right)
    is_doubled = counts[found[0]] > 0
    is_missing = wanted is not None and wanted[0] < found[0]
    text = f"the log has the output {_brief(found)}, where the oracle has {_brief(wanted)}"
    require(not (is_doubled or is_missing), "answered once", text)
    require(False, "books are right", text)


def _brief(output):
    return "none" if output is None else f"{output[1]} for {output[0]}".replace("m" * 210, "")
