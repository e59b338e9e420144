"""Plays the steps of one history, checks the properties after each, and has what the steps share."""

import random
import re
import shlex
from collections import Counter
from functools import partial

from life import shell
from life.announcement import announce
from life.by_hand import ByHand
from life.customer import Customer
from life.log_facts import LogFacts
from life.properties import Properties
from life.releases import Release, Rules, next_release
from life.replay_check import check_replay
from life.steps import BEFORE
from life.story import Violation, require
from sequencer.verdict.consents import accept_words

ANSWER_S = 8.0
"""Time within which a service that works answers, also behind a restart of its node."""
_ABSENT = "to version {0}: no replica of version {0} is connected"
EPOCHS = re.compile(r"epochs:[\d,-]*\d")
INSIST_S = 40.0
"""Time within which a good switch must succeed."""


class Player:
    """The life of one service. `History` adds the steps.

    Attributes:
        canary: The newest release, until it is promoted or aborted.
        counts: How often each thing has happened.
    """

    def __init__(self, ground, make_site=ByHand):
        self.ground, self.story, first = (
            ground,
            ground.story,
            Release(1, Rules(has_tables=ground.setting.has_tables)),
        )
        self.releases, self.canary, self.counts = [first], None, Counter()
        self.log = LogFacts(first, ground.read_frames, self._tell_record)
        self.properties = Properties(self.log, first)
        self.customer = ground.customer(Customer)
        self.site = make_site(self)
        self._ambushes, self._is_ambushing, self._surprises, self._frozen = [], False, 0, []
        self._deployed_at, self._halted_at, self._is_plain, self._unlisted = 0, None, True, set()
        self._corrected = None
        """Corrected code for the advice that is being followed; all its replicas get the same."""
        self._had_timers = False

    def play(self, steps):
        """Play all steps, and then follow the advice until the service answers.

        Raises:
            Violation: A property is broken.
        """
        if self.ground.setting.start:
            announce(self)
        self.story.tell("start version 1", depth=0)
        self.site.deploy(self.releases[0])
        require(self._answers(), "advice works", "the first version does not answer")
        for step in steps:
            self.story.tell(str(step), depth=0)
            if step.after is not None:
                self._arm(step)
                continue
            self._do(step)
            while self._ambushes:
                self._ambushes.pop().kill()
            self._check()
        self.story.tell("the end: advice", depth=0)
        self.advice("", random.Random(self.ground.setting.seed))  # noqa: S311  # a test must be repeatable
        self.properties.check_queries(self.customer.answers)
        if self.ground.setting.is_replayed:
            self.story.tell("the end: replay", depth=0)
            self.counts["replayed epochs"] += check_replay(self.ground, self.log)
        self.counts.update(outputs=len(self.log.outputs), queries=len(self.customer.answers))
        self.counts.update(self.log.counts)

    def read(self):
        """Add the newest records of the log to the story."""
        self.log.read()

    def _do(self, step):
        getattr(self, step.kind)(step.what, random.Random(step.dice))  # noqa: S311  # as above

    def _arm(self, step):
        """Let a step happen in the middle of the next one: behind a record of its switch, or of its rehearsals."""
        log, began = self.log.read(), self.log.records
        waits_for_request, rounds = step.after > 0 and step.dice % 6, step.dice // 6 % 3

        def is_due():
            nonlocal rounds
            log.read()
            first = log.requested if waits_for_request else began
            if step.after == BEFORE:
                return self.ground.is_switch_arriving
            rounds -= first >= began and log.records >= first + step.after
            return rounds < 0

        def turn():
            if not self._is_ambushing and is_due() and not self.ground.is_in_a_replica:
                program.kill()
                self.story.tell(f"now: {step._replace(after=None)}")
                self.counts["ambushes within a switch"] += log.pending is not None
                self._is_ambushing, self._surprises = True, self._surprises + 1
                self._do(step)
                self._is_ambushing = False

        program = self.ground.program("ambush", turn)
        self._ambushes.append(program)

    def _check(self):
        books = self.properties.check()
        self._halted_at = books.halted_at or self._halted_at
        if self.canary in self.properties.line:
            self.canary = None
        return books

    def _tell_record(self, text, time_ns):
        self.story.tell(text, at_s=self.ground.seconds(time_ns))

    # For the sites.

    def command(self, words, flags=()):
        """Run a command line, and add it to the story."""
        self.story.tell(f"$ {shlex.join(words)}")
        try:
            result = self.ground.command([*words, *flags])
        except Exception as error:
            raise Violation("no crash", f"{shlex.join(words)} ends with {error!r}") from error
        self.story.tell(f"{result.text[:1500]}" + f"(exit code {result.code})" * bool(result.code), depth=2)
        require(result.code != 2, "advice works", f"{shlex.join(words)} is no valid command line")
        return result

    def starting(self, release):
        """Note that a replica of a release starts."""
        if release not in self._unlisted:
            self.log.started.append((self.log.read().end, release))

    def release_of(self, version):
        """Return the code that an advice means: a release that has answered, or else corrected code."""
        if found := [one for one in self.properties.line if one.version == version]:
            return found[-1]
        if self.log.awaits_end or version == self.log.runner(self.releases).version:
            return next(one for one in reversed(self.releases) if one.version == version)
        if self._corrected is not None and self._corrected.version == version:
            return self._corrected
        self.releases.append(next_release(self.active, "corrected", version, self.releases))
        self._corrected = self.releases[-1]
        self.canary, self._is_plain, self._deployed_at = self.releases[-1], True, self.log.end
        self.site.remove(version)
        return self.canary

    # What the steps share.

    @property
    def active(self):
        """The release that answers, according to the oracle."""
        return self.log.books().release

    def _pause(self, seconds):
        if not self._is_ambushing:
            self.ground.run(seconds)

    def _is_answered(self):
        return not self.customer.waiting and len(self.log.read().outputs) >= self._owed()

    def _owed(self):
        return len(self.log.books().outputs)

    def _answers(self, seconds=ANSWER_S, schema=1):
        """Make a deposit, and return whether it and all before it are answered in time."""
        seconds *= self.ground.patience
        end_s, position = self.ground.run_s + seconds, None
        while position is None and self.ground.run_s < end_s:
            sent = self.customer.deposit("ann", 5, schema)
            self.ground.run(seconds, lambda: not self.customer.waiting)
            if (position := sent.position) is None:
                self.ground.run(0.2)
        self.ground.run(1.0, lambda: self.log.read().end > self.customer.acknowledged)
        if position is None or self.log.books().halted_at is not None:
            return False
        return self.ground.run(
            seconds, lambda: any(cause == position for cause, _ in self.log.read().outputs)
        )

    def _thaw(self):
        while self._frozen:
            self._frozen.pop().freeze(is_frozen=False)

    def _order(self, give, version=None):
        """Give an order, and check that its exit code is true. `version` is the one that it asks for."""
        before, surprises = (len(self.log.read().decisions), self.log.pending), self._surprises
        if version is not None:
            self.properties.wishes.add(version)
        result = give()
        books = self._check()
        if surprises == self._surprises and before[1] is None and self.site.is_synchronous:
            if result.is_refused and not self.log.awaits_end:
                changes = self.log.decisions[before[0] :]
                require(
                    not changes, "a refusal changes nothing", f"the log has decided something at {changes}"
                )
                require(self.log.pending is None, "a refusal changes nothing", "a switch is pending")
            self.counts["refusals"] += result.is_refused
        if version is not None and result.claims_switch:
            require(books.release.version == version, "success is true", f"{books.release} answers")
        return result

    def _insist(self, give, release, is_due, name):
        """Repeat an order with the consents that its refusals advise, while traffic flows, until a release answers."""
        flags, end_s, pause_s = [], self.ground.run_s + INSIST_S * self.ground.patience, 0.05
        for attempt in range(1, 100):
            self._thaw()
            self.site.revive(self.log.runner(self.releases), release)
            if attempt > 3 and self.site.is_synchronous:
                self.site.add_previous()
            self.ground.run(pause_s)
            for _ in range(2):
                self.customer.deposit("bob", 20)
            self.ground.run(0.11)
            if self._check().release == release or not self._is_target(release):
                return
            if shell.accepts_loss(flags):
                self.properties.consents.add(release.version)
            result = self._order(partial(give, flags), release.version)
            advised = [*accept_words(shell.advised_consents(result.text, flags))]
            self.counts["advised: a loss"] += shell.accepts_loss(advised)
            # The old start script may have `--recompute`, which the advised command lacks.
            is_absent = attempt > 2 and release.recomputes and _ABSENT.format(release.version) in result.text
            if ("use neither --previous" in result.text or is_absent) and self.site.is_synchronous:
                self.site.deploy(release, is_standby=True)
            if attempt > 5 and "wait until they have run" in result.text:
                self.story.tell("two hours pass, so that the pending timers run")
                self.ground.jump(7200)
            if "--to-version" in result.text and "--to-version" not in flags:
                advised += ["--to-version", str(release.version)]
            flags, pause_s = flags + advised, 0.0 if advised else min(0.05 * 2**attempt, 3.0)
            if self._check().release == release or (attempt >= 3 and not advised and not is_due()):
                return
            if self.ground.run_s > end_s:
                require(not is_due(), name, f"{release} is refused for {INSIST_S:g} s")
                return

    def _is_target(self, release):
        return release == self.canary or [release] == self.properties.line[-2:-1]

    def _can_recompute(self, release):
        """Return whether the whole log exists, and a release differs from all that has answered only as it declares."""
        books = self.log.books()
        past = {books.release.rules, *(one.before.rules for one in books.changes)}
        return self.ground.has_whole_log and past == {release.base.rules} and self.log.poisoned_at < 0

    def _has_lost_state(self):
        """Return whether the active version has recomputed a state that is gone, as the administrator has accepted."""
        active = self.active
        units = [one for one in self.site.units.values() if one.version == active.version]
        is_accepted = active.recomputes and active in self.properties.consented
        return is_accepted and not (self.ground.has_whole_log or any(one.process.is_running for one in units))

    def _is_sound(self, release):
        """Return whether nothing in the state speaks against a switch to a release."""
        books = self.log.books()
        return (
            books.adds_up
            and not release.rules.leak
            and not books.obstacles(release.rules)
            and not self.log.awaits_end
        )
