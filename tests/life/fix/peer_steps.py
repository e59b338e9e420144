"""The steps of a history in which only a counterparty or its connection acts."""

import asyncio

from life.fix.desk import (
    BAD_SYMBOLS,
    BREAK_S,
    PASSWORD,
)
from life.fix.system import System
from life.fix.wire import Pipe, seal, stamp
from life.story import require


class PeerSteps(System):
    """The base of `History`."""

    def __init__(self, ground):
        super().__init__(ground)
        self._quiet_s = self.setting.period_s + BREAK_S

    def _peer(self, dice):
        return self.peers[dice.choice(list(self.peers))]

    def _for(self, dice, *seconds):
        chosen = dice.choice(seconds)
        self.tell(f"for {chosen} s")
        return chosen

    def _in(self, dice, *seconds):
        return self.ground.time() + self._for(dice, *seconds)

    async def _burst(self, dice):
        for _ in range(dice.choice((1, 2, 5, 15))):
            self._peer(dice).order(dice.choice(BAD_SYMBOLS if dice.random() < 0.08 else ("rests", "1", "2")))
            if dice.random() < 0.3:
                await asyncio.sleep(self.setting.hop_s)

    async def _break(self, dice):
        self._peer(dice).drop(is_noticed=dice.random() < 0.8)

    async def _away(self, dice):
        peer = self._peer(dice)
        peer.away_until_s = max(peer.away_until_s, self._in(dice, 1, 2.9, 3.3, 6))
        peer.drop()

    async def _steady_flow(self, dice):
        """Send orders for a while, during the next steps."""
        end_s, peer = self._in(dice, 2, 8), self._peer(dice)
        self._quiet_s = max(self._quiet_s, end_s)
        self.ground.every(0.1, lambda: self.ground.time() > end_s or peer.order("rests"))

    async def _log_out(self, dice):
        self._peer(dice).log_out()

    async def _reset(self, dice):
        self._peer(dice).log_on_with_reset()

    async def _hasty_reset(self, dice):
        self.service.slow_until_s, peer = self._in(dice, 0.2), self._peer(dice)
        await self._burst(dice)
        await asyncio.sleep(0.1)
        peer.away_until_s, peer.is_hasty = max(peer.away_until_s, self.ground.time() + 0.5), True
        peer.drop()

    async def _abandoned_logon(self, dice):
        """Let a Logon with a reset arrive from a socket that the counterparty has closed."""
        name = (peer := self._peer(dice)).name
        away_until_s, peer.away_until_s = peer.away_until_s, float("inf")
        peer.wants_reset = True
        peer.drop()
        await asyncio.sleep(0.3)
        self.service.fill(self.terms[name]["account"])
        await asyncio.sleep(0.1)
        if (host := self.active) is not None:
            pipe = Pipe(host, None, self.audit.tap(host, peer))
            pipe.send(self._logon(name, PASSWORD, (141, "Y"), (1137, 9)))
            await asyncio.sleep(0.2)
            pipe.cut()
            await self.until(pipe.is_closing, "all comes to rest", "a closed connection stays")
        peer.away_until_s = away_until_s

    def _logon(self, name, password, *more):
        head = [(35, "A"), (49, name), (56, "DESK"), (34, 1), (52, stamp(self.ground.now_ns()))]
        return seal(self.terms[name]["version"], [*head, (98, 0), (108, 1), (554, password), *more])

    async def _garble(self, dice):
        if (peer := self._peer(dice)).pipe is not None:
            peer.has_stalled = True
            peer.pipe.garbles, peer.skips = dice.choice(((True, False), (False, True), (True, True)))
            await self._burst(dice)

    async def _slow_reader(self, dice):
        peer = self._peer(dice)
        peer.deaf_until_s, peer.has_stalled = self._in(dice, 0.1, 1, 4), True
        await self._burst(dice)

    async def _deaf_end(self, dice):
        """Stop reading until after the end of the period."""
        if (peer := self.peers["firm1"]).periods == 0 and self.setting.period_s:
            await asyncio.sleep(max(0, self.setting.period_s - 1 - self.ground.time()))
            peer.deaf_until_s, peer.has_stalled = self.setting.period_s + 2, True
            await self._burst(dice)

    async def _ask_again(self, dice):
        for peer in self.peers.values():
            peer.ask_again(dice.choice((1, dice.randint(1, max(1, peer.next_in - 1)))))

    async def _stranger(self, dice):
        """Log on with the ids of a counterparty and a wrong password, which contains the right one."""
        if (host := self.active) is not None:
            name = self._peer(dice).name
            pipe = Pipe(
                host, None, lambda data: require(not data, "strangers get nothing", f"one gets {data}")
            )
            pipe.send(self._logon(name, f"{PASSWORD}?"))
