"""The steps of a history. Most begin with a burst of orders, so that the fault meets messages on their way."""

import asyncio
import shutil

from life.edges.ground import dice_of
from life.fix import disks
from life.fix.desk import (
    BREAK_S,
    CANCEL_ALL,
    PLACE,
    TIMED,
    UNREAD,
    UNWATCHED,
    write_config,
)
from life.fix.peer_steps import PeerSteps
from life.story import require
from sequencer.fix._requests import HoldSessions, ReleaseSessions, RemoveSession, ResetSession


class History(PeerSteps):
    """Has one method for each name in `steps.py`, which takes the dice of the step."""

    def __init__(self, ground):
        super().__init__(ground)
        self._copies, self._restored_to = [], []
        self._needed = self.cluster.end
        """No restore ends earlier: it would lack the services, or a snapshot behind the last trim."""
        self._resets_at = {}

    async def play(self, steps):
        """Play the steps. Then end all faults, and check that everything recovers."""
        self._follow_resets()
        await self.begin()
        dice = self.ground.dice
        for index, step in enumerate(steps):
            dice = dice_of(step.dice)
            self.tell(f"{index}: {step}", depth=0)
            self.ground.counts[f"step: {step}"] += 1
            if dice.random() < 0.8:
                await self._burst(dice)
                await asyncio.sleep(self.setting.hop_s * dice.uniform(0, 8))
            await getattr(self, "_" + step.name.replace(" ", "_"))(dice)
            await asyncio.sleep(dice.choice((0, 0.003, 0.02, 0.1, 0.5, 2)))
        self.tell("the faults end", depth=0)
        self.cluster.refuses_in = -1
        await self._recover(dice)
        await self._burst(dice)
        await self.settle()
        await self.finish()

    async def _recover(self, dice):
        for host in list(self.hosts.values()):
            if host.code in ("altered", "failing"):
                await self._replace(host, dice)
        await asyncio.sleep(max(0, self._quiet_s - self.ground.time()))
        await self.settle()

    def _host(self, dice):
        other = self.hosts[dice.choice(list(self.hosts))]
        return (self.active or other) if dice.random() < 0.7 else other

    async def _wait(self, dice):
        await asyncio.sleep(dice.choice((1, 3, 6)))

    # Gateways.

    async def _crash(self, dice, way=""):
        host = self._host(dice)
        host.kill(is_noticed=dice.random() < 0.6)
        self._harm_disk(host, dice, way)
        await asyncio.sleep(dice.choice((0, 0.01, 0.5, 3)))
        self.start(host.name, dice)

    async def _outage(self, dice):
        """Kill all gateways, while the service still answers."""
        self.service.slow_until_s = self._in(dice, 0.5, 4)
        await self._burst(dice)
        await asyncio.sleep(0.05)
        for host in self.hosts.values():
            host.kill()
            self._harm_disk(host, dice)
        await asyncio.sleep(5)
        for name in self.hosts:
            self.start(name, dice)

    async def _stale_files(self, dice):
        await self._crash(dice, "stale")

    def _harm_disk(self, host, dice, way=""):
        self.harmed.add(host.name)
        if host.directory.exists() and not way:
            self._copies.append(self.ground.directory / f"copy{len(self._copies)}")
            shutil.copytree(host.directory, self._copies[-1])
        if way := way or dice.choice((*disks.WAYS, "", "", "")):
            disks.harm(host.directory, way, dice, self._copies)
        self.tell(f"{host.name} has ended, and its files are {way or 'intact'}")

    async def _restart(self, dice):
        await self._replace(self._host(dice), dice)

    async def _replace(self, host, dice, code=""):
        await host.stop()
        if host.code in ("altered", "failing"):
            self.harmed.add(host.name)
        self.start(host.name, dice, code)

    async def _hand_over(self, dice):
        self._host(dice).hand_over()

    async def _stall(self, dice):
        host, what = self._host(dice), dice.choice(("stopped", "cut_until_s", "lags_until_s"))
        self.tell(f"{host.name} {what.split('_')[0]}")
        seconds = self._for(dice, 0.3, 1.5, 2, 4, 8)
        self._quiet_s = max(self._quiet_s, self.ground.time() + seconds)
        if what == "stopped":
            host.freeze(seconds)
        else:
            setattr(host, what, self.ground.time() + seconds)

    async def _interlude(self, dice):
        """Stop the active gateway, while another one has the role for a moment."""
        if (host := self.active) is not None and len(self.hosts) > 1:
            host.freeze(self.setting.timeout_s + 1)
            await asyncio.sleep(self.setting.timeout_s + 0.9)
            others = [one for one in self.hosts.values() if one is not host]
            for other in others:
                other.kill(is_noticed=True)
                self.harmed.add(other.name)
            await asyncio.sleep(dice.choice((0.5, 3)))
            for other in others:
                self.start(other.name, dice)

    async def _damage(self, dice):
        host = self._host(dice)
        if files := sorted(one for one in host.directory.rglob("*") if one.is_file()):
            self.harmed.add(host.name)
            disks.damage(dice.choice(files), dice.choice(("torn", "damaged", "holed")), dice)
            await self._ask_again(dice)

    async def _altered_code(self, dice):
        host = self._host(dice)
        await host.stop()
        self._harm_disk(host, dice)
        self.start(host.name, dice, "altered")
        for _ in range(3):
            await asyncio.sleep(0.5)
            if self.active not in (None, self.hosts[host.name]):
                self.active.hand_over()
        await self._ask_again(dice)

    async def _failing_mapping(self, dice):
        for host in list(self.hosts.values()):
            if dice.random() < 0.7:
                await self._replace(host, dice, "failing")
        await asyncio.sleep(1)
        self._peer(dice).order("poison")

    # The cluster.

    async def _election(self, dice):
        self.cluster.stop()
        for _ in range(2):
            await asyncio.sleep(dice.choice((0.02, 0.1, 0.3, 1, 3)))
            await self._burst(dice)
        self.cluster.elect(0)
        await self.cluster.leader()
        self.service.update_leader()

    async def _refusal(self, dice):
        """Refuse one message. The gateway may learn of that long before it has read those in front of it."""
        if (host := self.active) is not None and dice.random() < 0.3:
            host.lags_until_s = self._in(dice, 0.2, 0.7)
        self.cluster.refuses_in = dice.randrange(6)
        await self._burst(dice)

    async def _full_log(self, dice):
        self.cluster.fill_disk(self._for(dice, 0.01, 0.3, 2, 5))

    async def _ban(self, dice):
        self.service.ban(dice.choice((PLACE, PLACE, CANCEL_ALL)), self._for(dice, 0.1, 2, 6))

    async def _slow_service(self, dice):
        self.service.slow_until_s = self._in(dice, 0.5, 3)

    async def _notices(self, dice):
        """Send orders that get notices. A slow service gives them during the next steps."""
        self.service.slow_until_s = max(self.service.slow_until_s, self._in(dice, 0, 0, 0.5, 3))
        for _ in range(dice.choice((3, 8))):
            self._peer(dice).order(dice.choice((UNREAD, UNREAD, UNWATCHED, TIMED)))
            await asyncio.sleep(self.setting.hop_s * dice.choice((0, 5)))

    async def _refused_reject(self, dice):
        """Refuse one of the messages with which the gateway follows some notices."""
        await self._notices(dice)
        await self.until(lambda: self.service.is_idle, "the session comes back", "the service is busy")
        self.cluster.fill_disk(self._for(dice, 0.3))

    async def _halt(self, dice):
        """Halt the service of a settled system. No order may enter the log once the gateway can know of that."""
        await self._recover(dice)
        self.service.halt(3)
        host = self.active
        await asyncio.sleep(1)
        executed, is_calm = len(self.audit.ledger.executed), host is not None and host is self.active
        await self._burst(dice)
        await asyncio.sleep(0.2)
        require(
            executed == len(self.audit.ledger.executed) or not (is_calm and host is self.active),
            "a halted service gets no orders",
            "one is in the log",
        )

    async def _trim(self, dice):
        await self.until(lambda: self.cluster.has_room, "the session comes back", "the log stays full")
        self.cluster.pad()
        await asyncio.sleep(0.3)
        read = min(one.position for one in self.hosts.values())
        if usable := [one for one in self.usable_snapshots() if one <= read]:
            self.cluster.trim(usable[-1])
            self._needed = max(self._needed, usable[-1])
            self.tell(f"the log begins at position {self.cluster.floor}")

    def _follow_resets(self):
        for frame in self.cluster.frames:
            if frame.at not in self._resets_at:
                self._note_resets(frame)
        self.cluster.readers.append(self._note_resets)

    def _note_resets(self, frame):
        self._resets_at[frame.at] = {
            name: None if peer.wants_reset else peer.resets - peer.periods + peer.upsets
            for name, peer in self.peers.items()
        }

    async def _restore(self, dice):
        cluster = self.cluster
        least = sum(one.at < self._needed for one in cluster.frames)
        kept = cluster.frames[: max(least, len(cluster.frames) - dice.choice((0, 1, 2, 5, 20, 60, 200)))]
        earlier = [
            one for one in self._restored_to if one[-1].end >= self._needed and one[-1] in cluster.frames
        ]
        kept = dice.choice([kept, *earlier])
        self._restored_to.append(kept)
        cluster.stop()
        cluster.archive(cluster.floor)
        for host in self.hosts.values():
            host.kill()
            self._harm_disk(host, dice)
        await asyncio.sleep(dice.choice((1, 3)))
        self.tell(f"the log is restored up to position {kept[-1].end}")
        self.cluster = cluster.restore(len(kept))
        self.audit.follow(self.cluster)
        self.service.follow(self.cluster)
        self._follow_resets()
        for name in self.hosts:
            self.start(name, dice)
        await self._wait(dice)
        await self.until(
            lambda: len(self.books) == len(self.peers), "the session comes back", "one has no terms"
        )
        # No number is right after a lost reset outside the schedule.
        for name, peer in self.peers.items():
            if self._resets_at[kept[-1].at].get(name, 0) != peer.resets - peer.periods + peer.upsets:
                self.tell(f"a person resets both sides of {name}")
                await self._reset_both(peer)
        # A gateway that has not read all terms back refuses their names, and is asked again.
        await self.request(
            lambda seen: ReleaseSessions(None if len(seen) == len(self.peers) else tuple(self.peers))
        )

    async def _reset_both(self, peer):
        peer.away_until_s, name = float("inf"), peer.name
        peer.drop()
        book = self.books[name]
        if end_s := self.terms[name]["end_s"]:
            await asyncio.sleep(max(0, end_s + BREAK_S + 1 - self.ground.time()))
        await self.until(
            lambda: not 0 < book.ends_ns < self.ground.now_ns(), "the session comes back", "no new day"
        )
        await self._reset_ours(name)
        peer.reset()
        peer.away_until_s = 0.0

    async def _reset_ours(self, name):
        day = self.books[name].days[-1].position
        await self.request(lambda found: ResetSession(name, day, found[name].next_in))

    # The configuration and the operator.

    async def _terms(self, dice):
        terms = self.terms[self._peer(dice).name]
        versions = (1,) if self.setting.has_old_code else (1, 2, 2)
        key, values = dice.choice(
            (("account", "123"), ("mapping", versions), ("desk", "xyz"), ("dictionary", (0, 1, 2)))
        )
        terms[key] = dice.choice(values)
        self.tell(f"{terms}")
        write_config(self.ground, self.terms)
        await asyncio.sleep(dice.choice((0, 1)))

    async def _late_terms(self, dice):
        """Let the active gateway read new terms just when the period ends."""
        await asyncio.sleep(max(0, self.setting.period_s - 1.2 - self.ground.time()))
        self.terms["firm1"]["desk"] = "late"
        write_config(self.ground, self.terms)
        await asyncio.sleep(0.5)
        if (host := self.active) is not None:
            host.lags_until_s = self.setting.period_s

    async def _newcomer(self, dice):
        self.add_peer(dice)

    async def _hold(self, dice):
        name, skipped = self._peer(dice).name, dice.choice((0, 50))
        await self.request(lambda _: HoldSessions((name,)))
        await self._wait(dice)
        await self.request(
            lambda found: (
                ReleaseSessions((name,), next_out=skipped and found[name].next_out + skipped)
                if found[name].held_by and not found[name].doubt
                else ReleaseSessions((name,))
            )
        )

    async def _removal(self, dice):
        """Remove a session, and begin a new one with its name."""
        if not self.terms[name := self._peer(dice).name]["end_s"]:
            await self._begin_again(name)
            self.peers[name].drop()
            self.peers[name].reset()

    async def _begin_again(self, name):
        write_config(self.ground, {one: it for one, it in self.terms.items() if one != name})
        await asyncio.sleep(1.5)
        book = self.books.get(name)
        await self.request(lambda _: RemoveSession(name))
        if book is not None and self.terms[name]["cancels"]:
            require(
                book.cancelled_logon == book.logons,
                "one cancel after the grace",
                f"{name} has left the file, and its orders are not cancelled",
            )
        write_config(self.ground, self.terms)

    async def _one_sided_reset(self, dice):
        """Reset a session or begin it again, without its counterparty. The gateway must notice, and a person helps."""
        await self._recover(dice)
        name = (peer := self._peer(dice)).name
        await self.request(lambda _: HoldSessions((name,)))
        is_short = peer.next_in < 60 and dice.random() < 0.6
        raised = 0 if is_short else self.books[name].days[-1].next_out + 500
        await self.request(
            lambda _: ReleaseSessions((name,), next_out=raised * bool(self.books[name].held_at))
        )
        await self._burst(dice)
        await self.settle()
        await self.request(lambda _: HoldSessions((name,)))
        peer.is_out_of_step = True
        await self._burst(dice)
        if is_short:
            # More reports wait than it has ever received, so our Logon is not too low.
            for _ in range(peer.next_in + 3):
                self.service.fill(self.terms[name]["account"])
            await self.until(lambda: self.service.is_idle, "the session comes back", "the service is busy")
        if dice.random() < 0.3 and not is_short:
            await self._begin_again(name)
        else:
            await self._reset_ours(name)
            await self.request(lambda _: ReleaseSessions((name,)))
        await self.until(
            lambda: name in self.books and self.books[name].held_for, "a one-sided reset is noticed", name
        )
        await self._burst(dice)
        peer.away_until_s = float("inf")
        peer.drop()
        await asyncio.sleep(1)
        peer.is_out_of_step, peer.upsets = False, peer.upsets + 1
        if dice.random() < 0.4 and self.books[name].days[-1].next_in == 1:
            self.tell(f"{name} resets late, and needs no person")
            peer.reset()
            peer.wants_reset, peer.away_until_s = dice.random() < 0.3, 0.0
            await self.until(
                lambda: not self.books[name].held_for, "the session comes back", f"{name} stays held"
            )
        else:
            if next_in := peer.next_out * dice.choice((0, 1)):
                self.audit.give_up_orders(peer)
            next_out = peer.next_in * (peer.next_in > self.books[name].days[-1].next_out)
            await self.request(lambda _: ReleaseSessions((name,), next_in, next_out))
            peer.away_until_s = 0.0
        await self.settle()

    async def _cut_resend(self, dice):
        """End the first connection of a day at the first report that is resent."""
        (peer := await self._hidden_reset(dice)).leaves_at_report = True
        # If it misses our request for a resend, none of its numbers counts.
        peer.skips = dice.random() < 0.5
        await self.until(lambda: not peer.leaves_at_report, "each report arrives", f"{peer.name} gets none")

    async def _second_reset(self, dice):
        """Reset again within the first connection of a day."""
        (await self._hidden_reset(dice)).is_hasty = True
        await asyncio.sleep(8)

    async def _early_report(self, dice):
        """Cause a report behind the first Logon of a day, while the counterparty's numbers cannot enter the log."""
        peer = await self._hidden_reset(dice, reports=0)
        peer.deaf_until_s, peer.leaves_at_report = self.ground.time() + 1, True
        await asyncio.sleep(0.7)
        self.service.fill(self.terms[peer.name]["account"])
        await asyncio.sleep(0.2)
        self.cluster.fill_disk(0.6)
        await asyncio.sleep(8)

    async def _hidden_reset(self, dice, reports=3):
        """Reset both sides while reports wait, and return the counterparty.

        It has tried in vain so often that the number of its Logon does not show the reset.
        """
        await self._recover(dice)
        name = (peer := self._peer(dice)).name
        peer.away_until_s = float("inf")
        peer.drop()
        await asyncio.sleep(0.3)
        for _ in range(reports):
            self.service.fill(self.terms[name]["account"])
        await self.until(lambda: self.service.is_idle, "the session comes back", "the service is busy")
        number = peer.next_out
        await self._reset_both(peer)
        peer.next_out = number
        return peer
