"""Plays the steps of one history, and checks the properties after each.

Each public method of `History` with the parameters `what` and `dice` is a step. A step that does not apply to the
present state does nothing.
"""

import random
import shlex
from collections import Counter
from dataclasses import replace
from functools import partial

from life.by_hand import ByHand, Unit
from life.customer import Customer
from life.log_facts import NAME, LogFacts
from life.properties import Properties
from life.releases import CHANGES, GOOD, LARGE, LUCKY, POISON, STRANGER, Release, Rules, next_release
from life.story import Violation, require

ANSWER_S = 8.0
"""Time within which a service that works answers, also behind a restart of its node."""
INSIST_S = 40.0
"""Time within which a good switch must succeed."""
_CONSENTS = ("--no-way-back", "--may-lose", "--reinstate", "--readers-know")
_SAFE = ("equal", "fee", "shape", "corrected")
"""Changes that need no rehearsal, so that `force-promote` may promote them."""


class History:
    """The life of one service.

    Attributes:
        canary: The newest release, until it is promoted or aborted.
        counts: How often each thing has happened.
    """

    def __init__(self, ground, make_site=ByHand):
        self.ground, self.story, first = ground, ground.story, Release(1, Rules())
        self.releases, self.canary, self.counts = [first], None, Counter()
        self.log = LogFacts(first, ground.read_frames, self._tell_record)
        self.properties = Properties(self.log, first)
        self.customer = ground.customer(Customer)
        self.site = make_site(self)
        self._ambushes, self._is_ambushing, self._surprises, self._frozen = [], False, 0, []
        self._deployed_at, self._halted_at, self._is_plain, self._unlisted = 0, None, True, set()

    def play(self, steps):
        """Play all steps, and then follow the advice until the service answers.

        Raises:
            Violation: A property is broken.
        """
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
        self.counts.update(outputs=len(self.log.outputs), queries=len(self.customer.answers))
        self.counts.update(self.log.counts)

    def _do(self, step):
        getattr(self, step.kind)(step.what, random.Random(step.dice))  # noqa: S311  # as above

    def _arm(self, step):
        """Let a step happen in the middle of the next one: behind a record of its switch, or of its rehearsals."""
        log, began = self.log.read(), self.log.records
        waits_for_request, rounds = step.after and step.dice % 4, step.dice // 4 % 3

        def turn():
            nonlocal rounds
            first = log.read().requested if waits_for_request else began
            if first < began or log.records < first + step.after or self._is_ambushing:
                return
            rounds -= 1
            if rounds < 0 and not self.ground.is_in_a_replica:
                program.kill()
                self.story.tell(f"now: {step._replace(after=None)}")
                self.counts["faults within a switch"] += log.pending is not None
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
        self.releases.append(next_release(self.active, "corrected", version, self.releases))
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
        end_s, began = self.story.now_s() + seconds, self.log.read().end
        while self.customer.acknowledged < began and self.story.now_s() < end_s:
            self.customer.deposit("ann", 5, schema)
            self.ground.run(seconds, lambda: not self.customer.waiting)
            if self.customer.acknowledged < began:
                self.ground.run(0.2)
        self.ground.run(1.0, lambda: self.log.read().end > self.customer.acknowledged)
        if self.customer.acknowledged < began or self.log.books().halted_at is not None:
            return False
        position = self.customer.acknowledged
        return self.ground.run(
            seconds, lambda: self.log.read().outputs and self.log.outputs[-1][0] >= position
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
        flags, end_s, pause_s = [], self.story.now_s() + INSIST_S * self.ground.patience, 0.05
        for attempt in range(1, 100):
            self._thaw()
            self.site.revive(self.log.runner(self.releases), release)
            self.ground.run(pause_s)
            for _ in range(2):
                self.customer.deposit("bob", 20)
            self.ground.run(0.11)
            if self._check().release == release or not self._is_target(release):
                return
            if "--may-lose" in flags:
                self.properties.consents.add(release.version)
            result = self._order(partial(give, flags), release.version)
            advised = [one for one in _CONSENTS if one in result.text and one not in flags]
            if "--to" in result.text and "--to" not in flags:
                advised += ["--to", str(release.version)]
            flags, pause_s = flags + advised, 0.0 if advised else min(0.05 * 2**attempt, 3.0)
            if self._check().release == release or (attempt >= 3 and not advised and not is_due()):
                return
            if self.story.now_s() > end_s:
                require(not is_due(), name, f"{release} is refused for {INSIST_S:g} s")
                return

    def _is_target(self, release):
        return release == self.canary or [release] == self.properties.line[-2:-1]

    def _is_sound(self, release):
        """Return whether nothing in the state speaks against a switch to a release."""
        books = self.log.books()
        sums = books.sums
        adds_up = sum(books.balances.values()) + sums["fees"] + sums["held"] == sums["turnover"]
        return (
            adds_up
            and not release.rules.leak
            and not books.obstacles(release.rules)
            and not self.log.awaits_end
        )

    # Steps of clients.

    def traffic(self, what, dice):
        """Send some messages, or one of a special kind."""
        customer, name = self.customer, dice.choice(("ann", "bob", "cy"))
        amounts = {"poison": POISON, "large": LARGE}
        if what == "timer":
            customer.hold(name, 3, 3600)
        elif what:
            customer.deposit(
                STRANGER if what == "stranger" else name, amounts.get(what, 9), 1 + (what == "newest")
            )
        for _ in range(0 if what else dice.randint(1, 3)):
            roll = dice.random()
            if roll < 0.15:
                customer.hold(name, dice.randint(1, 9), 1)
            elif roll < 0.3:
                customer.ask()
            customer.deposit(name, dice.randint(20, 60), 1 + (roll > 0.8))
        self._pause(dice.choice((0.0, 0.002, 0.05)))

    def query(self, _, dice):
        """Send a deposit, and a query behind its acknowledgement."""
        self.customer.deposit("cy", 30)
        self.customer.queries_when_acknowledged += 1
        self._pause(dice.choice((0.0, 0.05)))

    def wait(self, _, dice):
        """Let some time pass."""
        self._pause(dice.choice((0.3, 1.2, 3.0)))
        self._thaw()

    def jump(self, _, dice):
        """Let minutes or days pass."""
        self.ground.jump(dice.choice((100, 7200, 2 * 86_400)))
        self._pause(0.1)

    # Steps of the administrator.

    def deploy(self, what, dice):
        """Start a canary; an older one is stopped."""
        old, base, has_previous = self.canary, self.active, dice.random() < self.ground.setting.previous
        if self.log.pending is not None or self.log.awaits_end:
            return
        if what == "right previous":
            if old is not None and isinstance(self.site, ByHand):
                self.site.deploy(old, old.base, keeps_disks=True)
            return
        version = max(one.version for one in self.releases) + 1
        if what == "fixed" and old is not None and old.base == base:
            version = old.version
        elif old is not None:
            self.site.remove(old.version)
        change = what if what in CHANGES else "equal"
        if change == "random migration" and self.ground.setting.replicas == 1:
            # Only a second replica can reveal it.
            change = "failing migration"
        release = next_release(base, change, version, self.releases)
        previous = base if has_previous else None
        if what == "wrong previous":
            previous = replace(base, rules=replace(base.rules, drift=base.rules.drift + 1))
        # With other packages, the old code in the new process does not do what it did.
        self._is_plain = previous is None or (
            previous == base and base.rules.surcharge == release.rules.surcharge
        )
        self.releases.append(release)
        self.canary, self._deployed_at = release, self.log.end
        self.properties.wishes.discard(version)
        self.site.deploy(release, previous, keeps_disks=dice.random() < 0.5)
        self._pause(dice.choice((0.0, 0.1)))

    def promote(self, what, _):
        """Ask for the promotion of the canary: once, or until it happens."""
        release = self.canary
        if release is None:
            return
        if not what:
            self._order(lambda: self.site.promote(release, []), release.version)
            return
        if release.change in GOOD and self.log.books().obstacles(release.rules):
            self.story.tell("two hours pass, so that the pending timers run")
            self.ground.jump(7200)

        def is_good():
            books, rules = self.log.books(), release.rules
            has_poison = self.log.poisoned_at >= self._deployed_at or books.halted_at is not None
            return (
                release.change in GOOD
                and (release.base, self._is_plain) == (books.release, True)
                and self._is_sound(release)
                and not (release.change == "picky migration" and STRANGER in books.balances)
                and not (has_poison and rules.halts != books.release.rules.halts and books.halted_at is None)
                and not (has_poison and rules.halts)
            )

        self._insist(
            lambda flags: self.site.promote(release, flags), release, is_good, "a good version can pass"
        )

    def rollback(self, what, _):
        """Ask for a rollback: once, or until it happens."""
        if len(self.properties.line) < 2:
            self._order(lambda: self.site.rollback([]))
            return
        release = self.properties.line[-2]
        if not what:
            self._order(lambda: self.site.rollback([]), release.version)
            return

        def is_possible():
            halted_at = self.log.books().halted_at
            is_unread = halted_at is not None and release.rules.schema == 1 and self.log.newer_at >= halted_at
            return self._is_sound(release) and not is_unread and not (halted_at and release.rules.halts)

        self._insist(self.site.rollback, release, is_possible, "a rollback can pass")

    def abort(self, *_):
        """Withdraw the canary."""
        release = self.canary
        if release is not None and self._order(lambda: self.site.abort(release)).code == 0:
            require(self._check().release != release, "success is true", f"{release} is aborted, and answers")
            self.canary = None
            self.properties.wishes.discard(release.version)

    def cancel(self, *_):
        """Cancel the pending switch."""
        if self._order(lambda: self.site.run("cancel", NAME)).code == 0 and not self._is_ambushing:
            require(self.log.pending is None, "success is true", "the cancelled switch is pending")

    def skip(self, what, _):
        """Skip the input at which the service has halted, now or earlier."""
        position = self._halted_at if what else self.log.books().halted_at
        if position is not None:
            self._pause(0.3)
            self._order(lambda: self.site.skip(position))

    def force_promote(self, what, _):
        """Promote a canary with `--previous` by a frame, now or at a later position."""
        release, site = self.canary, self.site
        if (
            release is None
            or release.base != self.active
            or release.change not in _SAFE
            or not self._is_plain
        ):
            return
        if not isinstance(site, ByHand) or self.log.pending is not None or self.log.awaits_end:
            return
        if any(unit.previous is None for unit in site.units.values() if unit.release == release):
            site.deploy(release, release.base)
        self.ground.run(0.3)
        words = ["force-promote", NAME, "--version", release.version, "--wait", 0]
        words += ["--at", self.log.read().end + 1000] if what else []
        self.properties.wishes.add(release.version)
        self._order(lambda: site.run(*words))

    def take_over(self, what, _):
        """Let the promoted version end the epoch of the one before."""
        self._order(lambda: self.site.run("take-over", NAME, "--wait", 0 if what else 3))

    def rewind(self, *_):
        """Return to the replicas of the version before, and to their state; only a lossless rewind may pass."""
        self.properties.wishes.update(one.version for one in self.properties.line[-2:-1])
        self._order(lambda: self.site.run("rewind", NAME, "--wait", 0))

    def snapshot(self, *_):
        """Have all replicas take a snapshot."""
        self._order(lambda: self.site.run("snapshot", NAME, "--wait", 1))

    def trim(self, *_):
        """Trim the log as far as the cluster allows."""
        self.ground.trim()

    def retire(self, *_):
        """Stop the replicas that are not needed now."""
        if self.log.read().pending is None and not self.log.awaits_end:
            canary = [self.canary.version] if self.canary else []
            self.site.retire(self.log.runner(self.releases).version, *canary)

    def revive(self, *_):
        """Start the replicas that have ended."""
        self._thaw()
        self.site.revive(self.log.runner(self.releases), *filter(None, [self.canary]))

    def reapply(self, what, dice):
        """Apply the manifest of an earlier release again: the one before the active one, the last one, or any."""
        line, newest = self.properties.line, {one.version: one for one in self.releases}
        choices = {"before": line[-2:-1], "last": self.releases[-1:]}.get(what, [*newest.values()])
        if choices:
            release = dice.choice(choices)
            self.story.tell(f"the manifest of {release}")
            self.site.reapply(release)
            self._pause(2.0)

    def recreate(self, *_):
        """Delete all replicas with their disks, and bring the service back from its newest manifest."""
        self._thaw()
        if self.log.read().pending is None and not self.log.awaits_end:
            is_halted = self.log.books().halted_at is not None
            self.site.recreate(self.active)
            self.properties.wishes.clear()
            if not is_halted:
                require(
                    self._answers(),
                    "a service comes back",
                    "it does not answer after its replicas were replaced",
                )

    def examine(self, *_):
        """Send the traffic that reveals a subtle mistake of the canary, until its status shows a difference."""
        release, switches = self.canary, len(self.log.books().changes)
        if release is None or release.base != self.active or not self._is_plain or self.log.awaits_end:
            return
        if (release.rules.luck, release.rules.blur) == (self.active.rules.luck, self.active.rules.blur):
            return
        for _ in range(20):
            self.revive()
            self.customer.deposit("ann", LUCKY)
            self.customer.query()
            self.ground.run(1.0)
            if self.canary is None or self.log.books().halted_at is not None or self.active != release.base:
                return
            if self.site.differences(release):
                self.properties.exposed[release] = switches
                return
        raise Violation("a bad version never passes", f"the canary of {release} shows no difference")

    def patch(self, *_):
        """Start a replica of the active version with other code, which fails at a past input, and restart it."""
        site, active = self.site, self.active
        if not isinstance(site, ByHand) or active.rules.halts or self.canary is not None:
            return
        self.revive()
        self.customer.deposit("ann", POISON)
        if self.log.runner(self.releases) == active and self._answers():
            wrong = replace(active, rules=replace(active.rules, halts=True, skew=active.rules.skew + 1))
            self._unlisted.add(wrong)
            words = ["run", "bank:Bank", "--name", NAME, "--version", str(active.version), "--replica", "9"]
            unit = Unit(9, wrong, words)
            site.install(unit)
            self.ground.run(0.5)
            unit.process.stop()
            site.start(unit)
            for _ in range(4):
                self.customer.deposit("bob", 21)
                self.customer.query()
                self.ground.run(0.2)
            site.units.pop(unit.number).process.kill()
            site.wipe(unit)

    def status(self, *_):
        """If the status says that the service is up, it must answer, with that version."""
        self._thaw()
        self.ground.run(self.site.status_lag_s)
        is_halted, surprises = self.log.books().halted_at is not None, self._surprises
        version, active = self.site.answering_version(), self.active
        if version is not None and surprises == self._surprises:
            require(not is_halted, "up is true", f"the service has halted at {self.log.books().halted_at}")
            is_right = version == active.version or self.log.awaits_end or self.log.pending is not None
            require(is_right, "up is true", f"the status names version {version}, but {active} answers")
            require(
                self._answers() or surprises != self._surprises, "up is true", "the service does not answer"
            )

    def advice(self, _, dice):
        """Follow the advice of the status, and nothing else, until the service answers."""
        self._thaw()
        for attempt in range(10):
            if self._answers(1.0 + attempt):
                break
            self.ground.run(self.site.status_lag_s)
            ways = self.site.advice()
            # Some ways out have a condition, such as a canary that corrects the code. The first one has none.
            for words in dice.choice(ways[: 1 if attempt > 2 else None]) if ways else ():
                self._follow(words)
            self._check()
        else:
            raise Violation("advice works", "the service does not answer after ten rounds of advice")
        books = self._check()
        self.ground.run(ANSWER_S, self._is_answered)
        require(self._is_answered(), "answered once", f"{books.outputs[len(self.log.outputs) :]} are missing")
        if books.release.rules.schema == 2 and self.log.pending is None:
            require(self._answers(schema=2), "a refusal changes nothing", "the newest schema is not admitted")

    def _follow(self, words):
        self.counts["advised commands"] += 1
        versions = [one.version for one in (self.canary, *self.properties.line[-2:-1]) if one is not None]
        self.properties.wishes.update(versions)
        for _ in range(3):
            result = self.site.follow(words)
            if result is None or not result.is_refused:
                return
            advised = [one for one in _CONSENTS if one in result.text and one not in words]
            words = [*words, *advised]
            self.properties.consents.update(versions if "--may-lose" in words else ())
            self.ground.run(1.0)

    # Faults.

    def _victims(self, whom, dice):
        runner, units = self.log.runner(self.releases).version, list(self.site.units.values())
        if whom == "one":
            return dice.sample(units, min(1, len(units)))
        return [one for one in units if whom == "all" or (one.version == runner) == (whom == "active")]

    def crash(self, whom, dice):
        """Kill replicas, which stay down."""
        victims = self._victims(whom, dice)
        for unit in victims:
            unit.process.kill()
        return victims

    def kill(self, whom, dice):
        """Kill replicas, and start them again."""
        for unit in self.crash(whom, dice):
            self.site.start(unit)

    def lose_disk(self, whom, dice):
        """Kill replicas, and start them with empty disks."""
        for unit in self.crash(whom, dice):
            self.site.wipe(unit)
            self.site.start(unit)

    def freeze(self, whom, dice):
        """Suspend replicas, until a later step waits or insists."""
        for unit in self._victims(whom, dice):
            unit.process.freeze()
            self._frozen.append(unit.process)

    def cut(self, *_):
        """Cut all connections."""
        self.ground.cut()

    def restart_node(self, *_):
        """Kill the node, and start it again."""
        self.ground.restart_node()
