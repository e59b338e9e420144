"""A payload that is nested too deeply, or has invalid text, ends neither a replica that is queried nor a gateway."""

import asyncio

import msgspec
import pytest
from sequencer.errors import RejectedError
from sequencer.gateway import Gateway
from sequencer.gateway.testing import MemoryGateways
from sequencer.state_machine import Moment, StateMachine, answers, message
from sequencer.testing import MemoryLog

DEEP = b"\x81\xa1x" + 100_000 * b"\x91" + b"\x00"
pytestmark = pytest.mark.parametrize("payload", [DEEP, b"\x81\xa4name\xa1\xff"], ids=["deep", "not UTF-8"])


@message(schema=821)
class Name(msgspec.Struct, frozen=True):
    name: str


class Echo(StateMachine):
    @answers(Name)
    def echo(self, query: Name, moment: Moment) -> Name:
        return query


def test_a_replica_refuses_the_query(payload):
    with pytest.raises(RejectedError) as raised:
        MemoryLog().start(Echo)._replicas.answer(821, 1, payload)
    assert raised.value.kind == "undecodable"


def test_a_gateway_gets_a_message_without_a_value(payload):
    seen = []

    class Reader(Gateway):
        messages = (Name,)

        def on_log_message(self, message):
            seen.append(message.value)

    async def scene():
        log = MemoryLog()
        log.publish_raw(payload, schema=(821, 1))
        async with MemoryGateways(log, Reader):
            pass

    asyncio.run(scene())
    assert set(seen) == {None}
