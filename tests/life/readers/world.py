"""The outside world of a history: a target that fails, and checks each effect."""

import asyncio

import msgspec
from life.story import Violation
from sequencer.reader import CheckpointMoved, EffectRefused, Reader, Sink, handles
from sequencer.state_machine import message


@message(schema=301)
class Paid(msgspec.Struct, frozen=True):
    """An output, with a number that stays the same when a restored cluster emits it again."""

    number: int
    flaw: str = ""
    """Who fails at it: the `handler`, the `target` or the `decoder`."""


class Target:
    """A database or the receiver of a webhook.

    Attributes:
        rows: Number and key of each effect since the last rebuild.
        delivered: Positions of all messages that have ever had an effect.
        obeyed: Orders for which the effects were removed.
        skipped: Positions that an administrator has skipped.
        traps: Function to call when an instance begins with a request, by the name of the request.
    """

    def __init__(self, ground):
        self.ground, self.rows, self.checkpoint = ground, [], None
        self.down_until_s = self.mute_until_s = 0.0
        self.skipped, self.traps, self.keys = set(), {}, {}
        self.is_mended = False
        self.delivered, self.obeyed = set(), {0}

    async def request(self, name, process, act):
        """Handle a request. A mute target acts, but its answer is lost."""

        def handle():
            if self.ground.time() < self.down_until_s:
                raise ConnectionRefusedError
            result = act()
            if self.ground.time() < self.mute_until_s and name != "read":
                raise ConnectionResetError
            return result

        self.traps.pop(name, lambda _: None)(process)
        # A process that the trap has stopped waits here. Once the request is sent, it arrives in any case.
        await asyncio.sleep(0)
        result = self.ground.create_future()

        def arrive():
            try:
                result.set_result((handle(), None))
            except Exception as error:  # noqa: BLE001  # the caller gets it
                result.set_result((None, error))

        self.ground.soon(arrive)
        value, error = await asyncio.shield(result)
        await asyncio.sleep(self.ground.delay_s())
        if error is not None:
            raise error
        return value

    def commit(self, cluster, effects, expected, new, *, clear):
        """Run one transaction, and check that the rows are exactly the messages before its checkpoint."""
        if expected != self.checkpoint:
            self.ground.counts["transactions fenced"] += 1
            raise CheckpointMoved
        if not self.is_mended and any(paid.flaw == "target" for paid, _ in effects):
            raise EffectRefused("a constraint")
        if expected is not None and new.token < expected.token and not clear:
            raise Violation("tokens never fall", f"{new.token} follows {expected.token}")
        if clear and (new.rewind == 0 or (expected is not None and expected.rewind == new.rewind)):
            raise Violation("effects are removed once for each order", f"{expected} is followed by {new}")
        self.rows = [*([] if clear else self.rows), *(self._row(cluster, *one) for one in effects)]
        self.checkpoint = new
        if clear:
            self.obeyed.add(new.rewind)
        self.ground.counts["transactions"] += 1
        found, due = [number for number, _ in self.rows], self.due(cluster, new.since, new.position)
        if found != due:
            raise Violation("each message has its effect once", f"{found} instead of {due}")

    def receive(self, cluster, paid, delivery):
        """Take one effect without a transaction."""
        if paid.flaw == "target" and not self.is_mended:
            raise ValueError("the receiver refuses it")
        row = self._row(cluster, paid, delivery)
        self.ground.counts["repeated effects" if row in self.rows else "effects"] += 1
        self.rows.append(row)

    def due(self, cluster, begin, end):
        """Return the numbers of the messages in a part of a log. A skipped message may have its effect, or not."""
        found = {number for number, _ in self.rows}
        return [
            paid.number
            for at, paid in cluster.paid.items()
            if begin <= at < end and (at not in self.skipped or paid.number in found)
        ]

    def _row(self, cluster, paid, delivery):
        if cluster.is_inactive_copy:
            raise Violation("a copy has no effects", f"{paid} in {cluster.uuid}")
        if self.keys.setdefault(delivery.key, paid.number) != paid.number:
            raise Violation("different messages have different keys", delivery.key)
        if self.keys.setdefault(paid.number, delivery.key) != delivery.key:
            raise Violation("a repeat has the same key", f"{delivery.key} and {self.keys[paid.number]}")
        self.delivered.add(delivery.position)
        return paid.number, delivery.key


class Webhook(Reader):
    """Reader without a transaction."""

    @handles(Paid)
    async def paid(self, paid, delivery):
        """Send it."""
        target, cluster, process = self.config
        if paid.flaw == "handler" and not target.is_mended:
            raise KeyError(paid.number)
        await target.request("commit", process, lambda: target.receive(cluster, paid, delivery))


class Topic(Sink):
    """Sink that cannot remove its effects. The model forgets them at a rebuild all the same."""

    batch_size = 16

    @handles(Paid)
    def paid(self, paid, delivery):
        """Prepare an effect, which must not count if the handler then fails."""
        self.effects.append((paid, delivery))
        if paid.flaw == "handler" and not self.config[0].is_mended:
            raise KeyError(paid.number)

    async def read_checkpoint(self):
        """Read it."""
        target, _, process = self.config
        return await target.request("read", process, lambda: target.checkpoint)

    async def commit(self, effects, expected, new, *, clear=False):
        """Commit."""
        target, cluster, process = self.config
        await target.request(
            "commit", process, lambda: target.commit(cluster, list(effects), expected, new, clear=clear)
        )


class Table(Topic):
    """Sink that can begin again."""

    can_clear = True
