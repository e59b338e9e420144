"""The long-lived client: the asyncio `Client`, with the classes of its own image.

Its payments are in flight while other steps happen.
"""

import asyncio
from dataclasses import dataclass

import msgspec
from life.application.oracle import PAY, SHOP, WALLETS, Payment
from life.application.site import connect, module_of
from sequencer.errors import NoAnswerError, RetryableError, SequencerError
from support.stepped.loop import SteppedLoop


@dataclass
class Call:
    """A call, and its end.

    Attributes:
        services: Those whose outputs it follows.
    """

    payment: Payment
    services: tuple
    answer: object = None
    error: Exception | None = None


class Customer:
    """Pays by publishing and by calling, in one session.

    Attributes:
        image: The image of its classes.
        calls: All calls so far.
        publishing: Number of published payments whose fate is open.
    """

    def __init__(self, ground, image, payments):
        self.image, self.calls, self.publishing = image, [], 0
        self._payments, self._tasks = payments, []
        self._loop = SteppedLoop(ground.cluster.program("customer"))
        ground.at_exit(self._loop.kill)
        client = connect(ground, self._loop)
        self._opening = self._loop.create_task(client.open_session("customer", idle_timeout_s=3600))

    def pay(self, way, cents, *, kind=0, memo="", delay_s=0, parts=0):
        """Start a payment.

        Args:
            way: `publish`; `call`; `chain`, a call that waits for the shop too; or `garbage`.
        """
        payment = Payment(len(self._payments) + 1, cents, delay_s, is_garbage=way == "garbage")
        self._payments[payment.key], app = payment, module_of(self.image)
        message = app.Pay(payment.key, app.Kind(kind), memo, cents, delay_s, parts)
        if way in ("call", "chain"):
            self.calls.append(call := Call(payment, (WALLETS, SHOP) if way == "chain" else (WALLETS,)))
            work = self._call(call, message, app.Closed if way == "chain" else app.Accepted)
        else:
            self.publishing += 1
            work = self._publish(payment, message)
        self._tasks.append(self._loop.create_task(work))

    def check(self):
        """Raise any error that is none of the product's."""
        for task in filter(asyncio.Task.done, self._tasks):
            task.result()

    async def _publish(self, payment, message):
        session = await self._opening
        try:
            if payment.is_garbage:
                payload = msgspec.msgpack.encode({"key": payment.key, "cents": "many"})
                await session.publish(payload, schema_id=PAY, schema_version=1)
            else:
                await session.publish(message)
            payment.fate = "acknowledged"
        except SequencerError as error:
            _note(payment, error)
        self.publishing -= 1

    async def _call(self, call, message, answer):
        session = await self._opening
        # The outputs of a timer have a stranger's message as their cause.
        where = (lambda closed: closed.key == message.key) if call.services[1:] else None
        try:
            call.answer = await session.call(
                WALLETS, message, answer, through=call.services[1:], where=where, timeout_s=None
            )
            call.payment.fate = "acknowledged"
        except SequencerError as error:
            call.error = error
            _note(call.payment, error)


def _note(payment, error):
    if isinstance(error, NoAnswerError):
        payment.fate = "unknown" if error.position is None else "acknowledged"
    elif isinstance(error, RetryableError) or getattr(error, "kind", "") == "invalid_message":
        payment.fate = "refused"
    else:
        raise error
