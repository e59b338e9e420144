"""The WebSocket gateway tells a client that risk has not handled its command. Gateway, services and engine are real."""

import asyncio
import json

import pytest
from exchange.messages import CASH, Deposit, Kind, NewOrder, OpenInstrument, Side
from exchange.risk import Risk
from exchange.wire import RISK
from exchange.ws.config import WsConfig, token_hash
from exchange.ws.gateway import WsGateway
from sequencer.gateway.testing import MemoryGateways
from sequencer.state_machine import Context, PoisonError, StateMachine, handles
from sequencer.testing import MemoryLog
from sequencer.types import service_id
from support.exchange.memory_gateway import NEW, WAIT_S
from websockets.asyncio.client import connect


class Watcher(StateMachine):
    @handles(NewOrder)
    def order(self, new: NewOrder, ctx: Context) -> None:
        assert new.quantity != 13


class TouchyRisk(Risk, name="Risk"):
    def _why_not(self, new, is_numbered=True):
        assert new.quantity != 13
        return super()._why_not(new, is_numbered)


def test_only_the_notice_of_risk_decides_a_command_and_a_repeat_gets_that_decision():
    log = MemoryLog()
    risk, watcher = log.start(TouchyRisk, service=service_id(RISK)), log.start(Watcher)
    log.publish(OpenInstrument(1, "ABC", 100))
    log.publish(Deposit(1, CASH, 10**6))
    with pytest.raises(PoisonError) as raised:
        log.publish(NewOrder(1, 1, 1, Side.BUY, Kind.LIMIT, 13, 100, 1))
    log.skip(watcher, raised.value.position)

    async def hear(client, kind):
        while (found := json.loads(await client.recv()))["type"] != kind:
            pass
        return found

    async def story():
        config = WsConfig(port=0, tokens={token_hash("one"): 1})
        async with (
            asyncio.timeout(WAIT_S),
            MemoryGateways(log, lambda: WsGateway(config)) as gateways,
            connect(f"ws://127.0.0.1:{gateways.port()}/ws") as client,
        ):
            await client.send(json.dumps({"type": "login", "token": "one"}))
            await hear(client, "welcome")
            log.skip(risk, raised.value.position)
            told = await hear(client, "execution")
            assert [told[name] for name in ("seq", "event", "reason", "clOrdId")] == [
                1,
                "rejected",
                "not_handled",
                1,
            ]
            await client.send(json.dumps(NEW))
            assert (await hear(client, "repeat"))["execution"] == told

    asyncio.run(story())
