"""The steps of a history: what the client, the developers, the administrator and bad luck do."""

from life.application.images import RARE, edit
from life.application.oracle import AUDIT, CHANGED_RULE, NEVER, READER, SHOP, WALLETS
from life.application.player import Player
from life.application.whole_release import release_all
from life.story import require

_CROWD = 1500
"""Timers that fall due together."""
_BURST = 24
"""Calls that are in flight together."""


class History(Player):
    """Each public method is a step. It takes the argument of the step, and a generator for its choices."""

    # The client.

    def pay(self, what, dice):
        """Make some payments, or one of a special kind."""
        image, pay = self.customer.image, self.customer.pay
        way, cents = dice.choice(("publish", "call", "chain")), dice.randint(20, 60)
        # A chain ends where a timer begins.
        direct = dice.choice(("publish", "call"))
        match what:
            case "rare":
                pay(way, RARE)
            case "long":
                pay(way, cents, memo="m" * min(image.pay_memo, 30))
            case "newest":
                pay(way, cents, kind=image.kinds - 1)
            case "default":
                pay(way, image.default_cents)
            case "later" | "rare later":
                pay(direct, cents if what == "later" else RARE, delay_s=dice.choice((1, 60, 60)))
            case "crowd":
                pay(direct, _CROWD + cents, delay_s=60, parts=_CROWD)
            case "far":
                pay(direct, cents, delay_s=NEVER)
            case "garbage":
                pay("garbage", cents)
            case "burst":
                self.ground.run(0.05)
                end = self.ground.cluster.log.end
                for _ in range(_BURST):
                    pay("call", cents)
                # The next step meets them in the log, in front of their acknowledgements.
                self.ground.run(0.05, lambda: self.ground.cluster.log.end > end)
                return
            case _:
                for _ in range(dice.randint(1, 3)):
                    pay(dice.choice(("publish", "call", "chain")), dice.randint(20, 60))
        self.ground.run(dice.choice((0.0, 0.002, 0.05)))

    def upgrade_client(self, *_):
        """Give the client the classes of the newest image."""
        self.customer.image = self.head

    def wait(self, _, dice):
        """Let some time pass."""
        self.ground.run(dice.choice((0.3, 1.2)))

    def jump(self, *_):
        """Let so much time pass that the timers fall due."""
        self.ground.run(0.01)
        self.ground.jump(100)
        self.ground.run(0.1)

    # Releases.

    def release(self, what, dice):
        """Edit the project, and deploy its image to all programs, consumers first.

        With `+forgotten`, the versions stay. With `+hasty`, the order is random, and a refusal stops nothing.
        """
        name, _, how = what.partition("+")
        made, before = edit(self.head, name, dice), self.head
        self.head = made.image
        self.books.is_faulty |= made.is_faulty or bool(how and made.touches)
        self.books.excuses |= {made.excuse} - {CHANGED_RULE}
        self.counts[f"edits: {name}"] += 1
        programs = [READER, SHOP, AUDIT, WALLETS]
        if how == "hasty":
            dice.shuffle(programs)
        for program in programs:
            if program not in (*made.touches, READER) and made.excuse != CHANGED_RULE and dice.random() < 0.5:
                continue
            if program == READER:
                self.site.stop_reader()
                self.site.start_reader(self.head)
                continue
            is_raised = program in made.touches and how != "forgotten"
            if program == WALLETS and self.head.fee and (is_raised or not self._would_show_a_rule()):
                self.books.excuses.add(CHANGED_RULE)
            is_done = self.promote(program, self.head, before) if is_raised else self._roll(program)
            self.counts[
                f"{'promotions' if is_raised else 'rolling restarts'}{' that fail' * (not is_done)}"
            ] += 1
            if not is_done and how != "hasty":
                # Later steps take the image for deployed.
                self.books.is_faulty = True
                return

    def apply(self, what, dice):
        """Release a new member of an output to all programs at once; with `revert`, take it back."""
        self.repair("", dice)
        if not self.books.is_faulty and self.head.has_express == (what == "revert"):
            self.counts["reverts" if what else "whole releases"] += 1
            release_all(self, dice, has_express=what != "revert")

    def _would_show_a_rule(self):
        """Return whether the replicas of wallets check their code, against a log with a debit of their version."""
        self.read()
        setting = self.ground.setting
        # A check that begins at a stored snapshot compares no debit in front of it.
        is_checked = setting.checks_code and not setting.has_store
        return is_checked and self.books.has_debit and self.active(WALLETS) == 1

    def _roll(self, service):
        """Restart one replica after the other with the newest image, for as long as they become ready."""
        for unit in self.site.of(service, self.active(service)):
            unit.process.stop()
            # Without its conversion, a version cannot compute its state from the base again.
            self.books.is_faulty |= unit.image.migration[0] == service
            unit.image = self.head
            self.site.start(unit)
            self.ground.run(5.0, lambda one=unit.process: one.is_ready or not one.is_running)
            if not unit.process.is_ready:
                return False
        return True

    # Chores.

    def snapshot(self, service, _):
        """Ask for a snapshot. If the command succeeds, a replica has saved one."""
        end = self.ground.cluster.log.end
        if self.site.run("service", "snapshot", service, "--wait", 2).code == 0:
            # Its file may take a moment more than its digest.
            is_saved = self.ground.run(0.1, lambda: self._newest_snapshot(service) > end)
            require(is_saved, "success is true", f"no replica of {service} has a snapshot behind {end}")

    def _newest_snapshot(self, service):
        paths = (path for unit in self.site.of(service) for path in self.site.state(unit).glob("snapshot-*"))
        return max((int(path.name.split("-")[1]) for path in paths), default=0)

    def skip(self, service, dice):
        """Skip the newest input of a service that has not halted, in a race with its replicas."""
        frozen = [unit.process for unit in self.site.of(service) if dice.random() < 0.5]
        self.books.is_faulty, end = True, self.ground.cluster.log.end
        for process in frozen:
            process.freeze()
        self.customer.pay("call", 9)

        def inputs():
            self.read()
            return [one.at for one in self.books.duties.values() if one.consumer == service and one.at >= end]

        if self.ground.run(0.05, inputs):
            self.run_skip(["service", "skip", service, inputs()[0]])
        for process in frozen:
            process.freeze(is_frozen=False)

    def trim(self, *_):
        """Trim the log as far as the cluster allows."""
        self.ground.trim()

    # Faults.

    def restart(self, program, dice):
        """Stop a program, and start it again."""
        if program == READER:
            self.site.stop_reader()
        for unit in self.site.of(program):
            unit.process.stop()
        self.kill(program, dice, is_whole=True)

    def kill(self, program, dice, *, is_whole=False, wipes=False):
        """Kill the reader, or one or all replicas of a service, and start them again."""
        if program == READER:
            self.site.start_reader(self.site.reader_image)
        units = self.site.of(program)
        victims = units if is_whole or dice.random() < 0.6 else units[-1:]
        for unit in victims:
            unit.process.kill()
            if wipes:
                self.site.wipe(unit)
        for unit in victims:
            self.site.start(unit)

    def lose_disk(self, service, dice):
        """Kill replicas, and start them with empty disks."""
        self.kill(service, dice, wipes=True)

    def outage(self, _, dice):
        """Keep wallets down while its timers fall due."""
        self.ground.run(0.01)
        for unit in self.site.of(WALLETS):
            unit.process.kill()
        self.jump()
        self.kill(WALLETS, dice, is_whole=True)

    def fill_disk(self, service, _):
        """Fill the disks of all replicas of a service."""
        for unit in self.site.of(service):
            self.site.fill(unit)

    def fill_node(self, _, dice):
        """Fill the disk of the node for a while, during which the client pays."""
        cluster = self.ground.cluster
        cluster.node.set_free_bytes(0)
        for _ in range(3):
            self.ground.run(0.5)
            self.pay("", dice)
        cluster.node.set_free_bytes(None)
        self.ground.run(1.2)

    def free_disks(self, *_):
        """Make room on the disks of all replicas."""
        self.site.free_disks()

    def cut(self, *_):
        """Cut all connections."""
        self.ground.cut()

    def restart_node(self, *_):
        """Kill the node, and start it again."""
        self.ground.restart_node()
