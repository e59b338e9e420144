"""The steps of a history: what clients, the administrator and bad luck do, and what each of them may expect."""

from dataclasses import replace

from life import shell
from life.by_hand import ByHand, Unit
from life.log_facts import NAME
from life.player import ANSWER_S, EPOCHS, Player
from life.releases import CHANGES, GOOD, LARGE, LUCKY, POISON, STRANGER, next_release
from life.story import Violation, require
from sequencer.verdict.consents import accept_words

_SAFE = ("equal", "fee", "shape", "corrected")
"""Changes that need no rehearsal, so that `force-promote` may promote them."""


class History(Player):
    """Each public method is a step. It takes the argument of the step, and a generator for its choices.

    A step that does not apply to the present state does nothing.
    """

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

    def jump(self, what, dice):
        """Let minutes or days pass."""
        self.ground.jump(2 * 86_400 if what else dice.choice((100, 7200, 2 * 86_400)))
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
        what, _, how = what.partition("+")
        if not isinstance(self.site, ByHand):
            # The operator starts only standbys.
            what, how, has_previous = what.replace("wrong previous", "equal"), "", False
        change = what if what in CHANGES else "equal"
        if change == "random migration" and self.ground.setting.replicas == 1:
            # Only a second replica can reveal it.
            change = "failing migration"
        release = next_release(base, change, version, self.releases)
        release = replace(release, recomputes=how == "recompute")
        previous = base if (has_previous or how == "previous") and not release.recomputes else None
        if what == "wrong previous":
            previous = replace(base, rules=replace(base.rules, drift=base.rules.drift + 1))
        self._is_plain = previous in (None, base)
        self.releases.append(release)
        self.canary, self._deployed_at = release, self.log.end
        self._had_timers = bool(self.log.books().timers)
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
            has_timers = self._had_timers or self.log.held_at >= self._deployed_at
            return (
                release.change in GOOD
                and (release.base, self._is_plain) == (books.release, True)
                and self._is_sound(release)
                and (not release.recomputes or self._can_recompute(release))
                and not (release.change == "picky migration" and STRANGER in books.balances)
                and not (has_poison and rules.halts != books.release.rules.halts and books.halted_at is None)
                and not (has_poison and rules.halts)
                # The canary does not answer a timer that it has no method for.
                and (dict(release.base.rules.timers).keys() <= dict(rules.timers).keys() or not has_timers)
            )

        self._insist(
            lambda flags: self.site.promote(release, flags), release, is_good, "a good version can pass"
        )

    def rollback(self, what, dice):
        """Ask for a rollback: once, or until it happens. Sometimes only a copy in `--previous` has the older code."""
        if len(self.properties.line) < 2 or self.log.read().pending is not None:
            if self.log.pending is not None or self.log.awaits_end:
                # The command means the version before, and the pending switch may change which one that is.
                self.properties.wishes.update(one.version for one in self.properties.line[-2:])
            self._order(lambda: self.site.rollback([]))
            return
        release = self.properties.line[-2]
        has_copy = any(release in one.previous for one in self._victims("active", dice))
        uses_copy = has_copy and self.site.is_synchronous and not self.log.awaits_end and dice.random() < 0.5
        if uses_copy:
            self.site.remove(release.version)
            self.ground.run(0.3)
        if uses_copy or not what:
            self._order(lambda: self.site.rollback([]), release.version)
        if not what or self.active == release:
            return

        def is_possible():
            halted_at = self.log.books().halted_at
            is_unread = halted_at is not None and release.rules.schema == 1 and self.log.newer_at >= halted_at
            is_sound = self._is_sound(release) and not self._has_lost_state()
            return is_sound and not is_unread and not (halted_at and release.rules.halts)

        self._insist(self.site.rollback, release, is_possible, "a rollback can pass")

    def abort(self, *_):
        """Withdraw the canary."""
        release = self.canary
        if release is not None and self._order(lambda: self.site.abort(release)).code == 0:
            require(self._check().release != release, "success is true", f"{release} is aborted, and answers")
            self.canary = None
            self.properties.wishes.discard(release.version)

    def cancel(self, *_):
        """Abort the pending switch, and leave the replicas of its version running."""
        if self.log.read().pending is None and not self.log.awaits_end:
            return
        if self._order(lambda: self.site.run("abort", NAME)).code == 0 and not self._is_ambushing:
            require(self.log.pending is None, "success is true", "the cancelled switch is pending")

    def skip(self, what, _):
        """Skip the input at which the service has halted, now or earlier."""
        position = self._halted_at if what else self.log.books().halted_at
        if position is not None:
            self._pause(0.005 if what else 0.3)
            self._order(lambda: self.site.skip(position))

    def force_promote(self, what, dice):
        """Promote a canary with `--previous` by a frame: now, at a later position, or while its replicas are down."""
        release, site = self.canary, self.site
        if (
            release is None
            or release.base != self.active
            or release.change not in _SAFE
            or release.recomputes
            or not self._is_plain
        ):
            return
        if not isinstance(site, ByHand) or self.log.pending is not None or self.log.awaits_end:
            return
        if any(not unit.previous for unit in site.units.values() if unit.release == release):
            site.deploy(release, release.base)
        words = ["force-promote", NAME, "--version", release.version, "--wait", 0]
        self.properties.wishes.add(release.version)
        is_refused, may_discard = True, False
        if what in ("unseen", "discarding"):
            self.crash("others", dice)
            self.ground.run(0.1)
            # A state of their own needs the whole log, and is wrong if the past has a message at which they halt.
            may_discard = what == "discarding" and not self.ground.is_trimmed and self.log.poisoned_at < 0
            result = self._order(lambda: site.run(*words, *["--discard-state"] * may_discard))
            if may_discard and (epochs := EPOCHS.search(result.text)):
                result = self._order(lambda: site.run(*words, "--discard-state", "--accept", epochs[0]))
            is_refused = result.is_refused
        self._thaw()
        site.revive(release)
        self.ground.run(0.3)
        if is_refused:
            words += ["--at", self.log.read().end + 1000] if what == "later" else []
            self._order(lambda: site.run(*words))
        elif may_discard:
            # The replicas must not answer this. They stop, and ask for a start without --previous.
            self.customer.deposit("ann", 7)
            self.ground.run(0.1)
            site.deploy(release, keeps_disks=True)

    def plan_rollback(self, _, dice):
        """Plan a rollback to the copy in `--previous`, and run the replicas without that option for a while."""
        site, line = self.site, self.properties.line
        if (
            not isinstance(site, ByHand)
            or len(line) < 2
            or self.log.pending is not None
            or self.log.awaits_end
        ):
            return
        site.remove(line[-2].version)
        self.ground.run(0.3)
        self.properties.wishes.add(line[-2].version)
        if self._order(lambda: site.rollback(["--wait", 0, "--at", self.log.read().end + 4000])).code == 0:
            units = [one for one in site.units.values() if one.version == line[-1].version]
            # The code check would hide a replica that runs the wrong code, so half of the histories turn it off.
            site.deploy(line[-1], keeps_disks=True, is_checked=dice.random() < 0.5)
            # These messages take the log past the switch. The replicas must stop there, and ask for the old code.
            for _ in range(50):
                self.customer.deposit("ann", 7)
            self.ground.run(0.3)
            for unit in units:
                site.install(unit)

    def take_over(self, what, _):
        """Let the promoted version end the epoch of the one before."""
        self._order(lambda: self.site.run("take-over", NAME, "--wait", 0 if what else 3))

    def rewind(self, *_):
        """Return to the replicas of the version before, and to their state; it may not drop a continued one."""
        self.properties.wishes.update(one.version for one in self.log.read().releases()[-2:])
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

    def revive(self, seconds="", _=None):
        """Start the replicas that have ended, and give them that much time."""
        self._thaw()
        self.site.revive(self.log.runner(self.releases), *filter(None, [self.canary]))
        if seconds:
            self.ground.run(float(seconds))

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
                    # A halting message may have been on its way.
                    self._answers() or self.log.books().halted_at is not None,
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
        """Restart a further replica of the active version twice with other code, which fails at a past input."""
        site, active = self.site, self.active
        if (
            not isinstance(site, ByHand)
            or active.rules.halts
            or self.canary
            or self.log.runner(self.releases) != active
            or self.log.awaits_end
        ):
            return
        status = self.ground.service_status(NAME)
        # The check of changed code begins at the base, or in the log of the nodes. It must meet that input.
        if self.ground.is_trimmed or status.epoch != (1 if status.base is None else status.base.epoch):
            return
        self.revive()
        words = ["run", "bank:Bank", "--name", NAME, "--version", str(active.version), "--replica", "9"]
        site.install(unit := Unit(9, active, words))
        began = self.log.read().end
        self.customer.deposit("ann", POISON)
        # The cluster refuses all messages in flight behind one whose schema it does not admit.
        if self._answers() and self.log.poisoned_at >= began:
            unit.release = replace(
                active, rules=replace(active.rules, halts=True, luck=active.rules.luck + 1)
            )
            self._unlisted.add(unit.release)
            for _ in range(2):
                self.ground.run(0.2)
                unit.process.stop()
                site.start(unit)
            for _ in range(3):
                self.ground.run(0.1)
                self.customer.deposit("bob", LUCKY)
            self.ground.run(0.2)
        site.units.pop(unit.number).process.kill()
        site.wipe(unit)

    def status(self, *_):
        """If the status says that the service is up, it must answer, with that version."""
        self._thaw()
        self.ground.run(0.005)
        known = self.log.read().end
        self.ground.run(self.site.status_lag_s)
        surprises = self._surprises
        version, active = self.site.answering_version(), self.active
        if version is None or surprises != self._surprises:
            return
        is_right = version == active.version or self.log.awaits_end or self.log.pending is not None
        require(is_right, "up is true", f"the status names version {version}, but {active} answers")
        was_planned = self.log.awaits_end
        if not self._answers() and surprises == self._surprises:
            if was_planned and self.active != active:
                # The deposit itself has taken the log to a switch with --at, so the named version does not owe it.
                return
            halted_at = self.log.books().halted_at
            require(halted_at is not None, "up is true", "the service does not answer")
            # No status can foresee a message that its client has not delivered yet.
            require(halted_at >= known, "up is true", f"the service has halted at {halted_at}")

    def advice(self, _, dice):
        """Follow the advice of the status, and nothing else, until the service answers."""
        self._thaw()
        for attempt in range(10):
            was_planned = self.log.awaits_end
            if self._answers(1.0 + attempt):
                break
            self.ground.run(self.site.status_lag_s)
            ways = self.site.advice()
            # Some ways out have a condition, such as a canary that corrects the code. The first one has none.
            for words in dice.choice(ways[: 1 if attempt > 2 else None]) if ways else ():
                self._follow(words)
            # In the later rounds, the next advice may ask for another replica of the same corrected code.
            if attempt < 3 or attempt % 2 == 0:
                self._corrected = None
            self._check()
        else:
            raise Violation("advice works", "the service does not answer after ten rounds of advice")
        self._corrected = None
        # The answer to this query shows the whole state.
        self.customer.ask()
        self._answers()
        self.ground.run(ANSWER_S, self._is_answered)
        if was_planned and not self.log.awaits_end and not self._is_answered():
            # A switch with --at has just taken effect, and the history may have killed the replicas of its version.
            self.advice("", dice)
            return
        books = self._check()
        require(self._is_answered(), "answered once", f"{books.outputs[len(self.log.outputs) :]} are missing")
        if books.release.rules.schema == 2 and self.log.pending is None:
            require(self._answers(schema=2), "a refusal changes nothing", "the newest schema is not admitted")

    def _follow(self, words):
        self.counts["advised commands"] += 1
        # The operator may have switched since the last look, which changes the version that a rollback means.
        self._check()
        versions = [one.version for one in (self.canary, *self.properties.line[-2:-1]) if one is not None]
        self.properties.wishes.update(versions)
        for _ in range(3):
            result = self.site.follow(words)
            if result is None or not result.is_refused:
                return
            words = [*words, *accept_words(shell.advised_consents(result.text, words))]
            self.properties.consents.update(versions if shell.accepts_loss(words) else ())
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

    def restart_operator(self, *_):
        """Kill the operator, and start it again."""
        self.site.restart_operator()
