"""One history of a reader: its steps, an administrator who follows the advice, and the checks at the end."""

import asyncio
import re
from typing import NamedTuple

from life.edges.cluster import PAYLOAD_BYTES_MAX
from life.edges.ground import dice_of
from life.edges.lines import Program
from life.fix.steps import Step
from life.readers.payments import NAME, Payments
from life.readers.world import Paid, Table, Target, Topic, Webhook
from life.story import Violation
from sequencer.reading import ReaderHost, ReaderSettings

TIMEOUT_S = 3.0
_KINDS = {"table": Table, "topic": Topic, "webhook": Webhook}
_STEPS = {
    **{"pay": 8, "wait": 4, "kill": 2, "pause": 2, "pause_in_request": 3, "stop": 1, "elect": 1, "outage": 2},
    **{
        "lost_answers": 2,
        "poison": 2,
        "noise": 1,
        "trim": 2,
        "restore": 2,
        "rebuild": 1,
        "lose_target": 1,
        "advice": 2,
    },
}
_STEPS_OF_CALLS = {name: weight for name, weight in _STEPS.items() if name != "lose_target"} | {
    "hang": 6,
    "full_log": 2,
}
_WITHOUT_LEADER = ("wait", "kill", "pause", "stop", "elect")
"""All other steps wait for the end of an election."""
_SETTLE_S = 45.0
"""Longer than a takeover, the longest pause between two attempts, and the next look of a stopped reader."""


class Setting(NamedTuple):
    """What stays the same during a history."""

    seed: int
    kind: str
    hop_s: float
    has_stores: bool


def plan(seed):
    """Return the setting and the steps of a seed. Each step has a number from which it takes its choices."""
    dice = dice_of(seed)
    setting = Setting(seed, dice.choice(list(_KINDS)), dice.choice((0.001, 0.02)), dice.random() < 0.7)
    steps = _STEPS
    if seed % 8 in (0, 7):
        setting, steps = setting._replace(kind="calls"), _STEPS_OF_CALLS
    names = dice.choices(list(steps), list(steps.values()), k=dice.randint(8, 30))
    return setting, [Step(name, dice.getrandbits(16)) for name in names]


class History:
    """The real host and its readers, between a real node and the model of a target."""

    def __init__(self, ground):
        self.ground, self.setting, self.target = ground, ground.setting, Target(ground)
        self.cluster = Payments(ground)
        self.instances, self.outputs, self.earlier = [], {}, []
        self.numbers = self.since = self.order = 0
        self.inherited_problem = None
        self.may_stop = {"skip"}
        """Reasons for a stop that this history has given."""

    async def play(self, steps):
        """Play the steps, end all trouble, and check that nothing is missing."""
        self.start()
        self.start()
        await asyncio.sleep(2 * TIMEOUT_S)
        for name, number in steps:
            self.ground.story.tell(f"{name} {number}")
            self.ground.counts[f"step: {name}"] += 1
            dice = dice_of(number)
            if name not in _WITHOUT_LEADER:
                await self.cluster.leader()
            await getattr(self, name)(dice)
            await asyncio.sleep(dice.choice((0, 0.003, 0.05, 1)))
        self.target.traps.clear()
        await self.cluster.leader()
        await self.pay(dice_of(0))
        if steps and steps[-1][1] % 2:
            await self.noise(None)
        for _ in range(2 * len(steps) + 2):
            await self._settle()
            if not await self.advice(dice_of(0)):
                break
        self.check_end()

    async def _settle(self):
        """Wait until the trouble is over, and then as long as effects happen: a rebuild of a webhook takes its time."""
        await asyncio.sleep(_SETTLE_S)
        for _ in range(20):
            count = len(self.target.rows)
            await asyncio.sleep(5)
            if len(self.target.rows) == count:
                return

    def check_end(self):
        """Check that the reader has caught up, and says so."""
        cluster, ledger = self.cluster, self.cluster.ledger
        due = self.target.due(cluster, self.since, cluster.end)
        found = [number for number, _ in self.target.rows]
        if self.setting.kind == "webhook":
            found = sorted(set(found) & set(due), key=due.index)
        if found != due or (ledger.state, ledger.waiting_ns, ledger.obeyed) != ("running", 0, ledger.ordered):
            raise Violation("the reader catches up", f"{found} instead of {due}; {ledger}")
        if cluster.end - ledger.cursor > 1 << 20:
            raise Violation("the hold follows the log", f"{ledger.cursor} of {cluster.end}")

    def start(self):
        """Start an instance."""
        name, stopping = f"instance{len(self.ground.processes)}", asyncio.Event()
        process = Program(self.cluster, name, has_stores=self.setting.has_stores)
        reader = self.new_reader(process)
        reader.start = "beginning"
        settings = ReaderSettings(
            **process.place, stores=process.stores, name=NAME, instance=name, timeout_s=TIMEOUT_S
        )
        host = ReaderHost(settings, reader, process.client)
        process.spawn(host.run(stopping)).add_done_callback(lambda _: process.kill())
        self.instances.append((host, process, stopping))

    def new_reader(self, process):
        """Return the reader of an instance."""
        return _KINDS[self.setting.kind]((self.target, self.cluster, process))

    def _active(self):
        return max(self.instances, key=lambda one: one[0].turn is not None)

    # Steps.

    async def pay(self, dice, flaw=""):
        """Let a service answer some causes, with several outputs for each."""
        for _ in range(dice.randint(1, 12)):
            cause = self.cluster.cause()
            self.outputs[cause] = []
            for _ in range(dice.randint(1, 3)):
                self.numbers += 1
                self.outputs[cause].append(Paid(self.numbers, flaw if dice.random() < 0.3 else ""))
                flaw = "" if self.outputs[cause][-1].flaw else flaw
                self.cluster.emit(cause, self.outputs[cause][-1])
                await asyncio.sleep(dice.choice((0, 0, self.setting.hop_s)))

    async def poison(self, dice):
        """Emit a message that fails."""
        self.target.is_mended = False
        await self.pay(dice, dice.choice(("handler", "target", "decoder")))

    async def noise(self, dice):
        """Write much log that does not concern the reader."""
        self.cluster.pad(1_100_000)

    async def wait(self, dice):
        """Let time pass."""
        await asyncio.sleep(dice.choice((0.3, 3, 8, 70)))

    async def kill(self, dice):
        """Kill the active instance, and start another."""
        self.instances.remove(instance := self._active())
        instance[1].kill()
        self.start()

    async def stop(self, dice):
        """Ask the active instance to stop, and start another."""
        self.instances.remove(instance := self._active())
        instance[2].set()
        self.start()

    async def pause(self, dice):
        """Pause the active instance."""
        self._active()[1].freeze(dice.uniform(1, 12))

    async def pause_in_request(self, dice):
        """Pause the next instance that begins a request to the target."""
        self.target.traps[dice.choice(("read", "commit"))] = lambda process: process.freeze(
            dice.uniform(4, 12)
        )
        await (self.elect if dice.random() < 0.5 else self.pay)(dice)

    async def elect(self, dice):
        """Lose the leader."""
        self.cluster.elect(dice.uniform(0.2, 4))

    async def outage(self, dice):
        """Take the target away."""
        self.target.down_until_s = self.ground.time() + dice.choice((0.05, 2, 20))
        await self.pay(dice)

    async def lost_answers(self, dice):
        """Let the target commit without saying so."""
        self.target.mute_until_s = self.ground.time() + dice.choice((0.05, 2))
        await self.pay(dice)

    async def trim(self, dice):
        """Trim as much as the reader's hold allows. One with stores holds nothing."""
        cluster = self.cluster
        cluster.pad()
        await self.pay(dice)
        await asyncio.sleep(dice.choice((0.3, 3)))
        if cluster.ledger.is_known:
            cluster.archive()
            cluster.trim(cluster.end)

    async def rebuild(self, dice):
        """Order a rebuild, if the log is there."""
        if self.cluster.ledger.is_known and (self.setting.has_stores or not self.cluster.ledger.floor):
            self._rewind(0)

    async def lose_target(self, dice):
        """Lose the database, or return it to a copy of itself."""
        target = self.target
        if self.setting.kind != "webhook":
            before = (target.rows, target.checkpoint) if dice.random() < 0.5 else ([], None)
            self.may_stop |= {"no checkpoint", "needs the log"}
            await self.pay(dice)
            await asyncio.sleep(1)
            if self._is_rebuilt(before[1]):
                target.rows, target.checkpoint = before
            await self.pay(dice)

    def _is_rebuilt(self, checkpoint):
        ledger = self.cluster.ledger
        return bool(ledger.data) and (checkpoint is None or checkpoint.rewind == ledger.rewind)

    async def restore(self, dice):
        """Restore the cluster. The point may turn out to be the wrong one, so that an earlier cluster is restored."""
        if not self.setting.has_stores:
            return
        if dice.random() < 0.3:
            await self.noise(dice)
            await asyncio.sleep(TIMEOUT_S)
        await self._restore(dice, self.cluster)
        if dice.random() < 0.5:
            await self.advice(dice)
            await (self.pay if dice.random() < 0.5 else self.wait)(dice)
            self.ground.counts["restores of an earlier cluster"] += 1
            await self._restore(dice, dice.choice(self.earlier))

    async def _restore(self, dice, source):
        """Restore a cluster, with or without a loss. The present cluster and its readers may go on."""
        old, mode = self.cluster, dice.choice(("copy", "replacement"))
        self.earlier.append(old)
        # Noise does not count, so that a restore also loses what lies in front of it.
        points = [
            index
            for index, one in enumerate(source.frames, 1)
            if index == len(source.frames) or len(one.payload) < PAYLOAD_BYTES_MAX
        ]
        count = max(source.founded, points[-1 - dice.choice((0, 1, 2, 5, 30)) :][0])
        source.archive()
        new = self.cluster = source.restore(count, mode)
        new.is_inactive_copy, self.inherited_problem = mode == "copy", new.ledger.problem
        self.since = new.ledger.rewind_to if self.setting.kind == "webhook" else self.since
        if dice.random() < 0.5:
            old.close()
        kept = set(new.paid.values())
        for frame in list(new.frames):
            for paid in self.outputs.get(frame.at, ()):
                if paid not in kept:
                    self.cluster.emit(frame.at, paid)
        # A point before the source's own restore belongs to an earlier cluster too.
        continues_old = source is old and new.ledger.restores[:-1] == old.ledger.restores
        self.may_stop |= {"ahead"} if continues_old else {"ahead", "another restore"}
        before, self.instances = self.instances, []
        self.start()
        self.start()
        await asyncio.sleep(dice.choice((0, 8)))
        new.activate()
        await asyncio.sleep(dice.choice((0, 8)))
        for _, process, _ in before:
            process.kill()
        old.stop()
        if (checkpoint := self.target.checkpoint) and self.order not in (
            new.ledger.rewind,
            *self.target.obeyed,
        ):
            # The restore has lost an order that no instance has obeyed.
            self.since, self.order = checkpoint.since, checkpoint.rewind
        if new.ledger.rewind > self.order:
            # The restore has brought such an order back.
            self.since, self.order = new.ledger.rewind_to, new.ledger.rewind

    async def advice(self, dice):
        """Do what a stopped reader asks for, if it has a reason to stop. Return whether it had stopped."""
        ledger, target = self.cluster.ledger, self.target
        if ledger.state != "stopped" or ledger.obeyed != ledger.ordered:
            return False
        reason = next((one for one in sorted(self.may_stop) if one in ledger.problem), None)
        if reason is None and ledger.problem == self.inherited_problem:
            # This is the last report in the ancestor's log. If the stop lasts, `check_end` fails.
            return False
        self.ground.counts[f"stops: {reason}"] += 1
        if reason is None:
            raise Violation("a reader stops only for a reason", ledger.problem)
        if reason == "skip":
            at = int(re.search(rf"reader skip {NAME} (\d+)", ledger.problem)[1])
            flaw = self.cluster.paid[at].flaw
            if not flaw:
                raise Violation("a reader stops only at a poisoned message", ledger.problem)
            if flaw == "decoder" or dice.random() < 0.5:
                target.skipped.add(at)
                self.cluster.order("skip", at)
            else:
                target.is_mended = True
                self.cluster.order("retry")
            return True
        lost = (target.delivered | target.skipped) - self.cluster.paid.keys()
        if reason == "ahead" and not any(f"message at position {at}," in ledger.problem for at in lost):
            raise Violation("a reader stops only for a reason", ledger.problem)
        found = re.search(r"--from (\d+)", ledger.problem)
        position = int(found[1]) if found else 0
        # A target may have lost its rows after the advice was given.
        if reason in ("ahead", "another restore") and "no checkpoint" not in self.may_stop:
            due = target.due(self.cluster, target.checkpoint.since, position)
            if missing := set(due) - {number for number, _ in target.rows}:
                raise Violation("advice leaves out no message", f"{sorted(missing)}: {ledger.problem}")
        self._rewind(position)
        return True

    def _rewind(self, position):
        self.cluster.order("rewind", position)
        self.since, self.order = position, self.cluster.ledger.rewind
