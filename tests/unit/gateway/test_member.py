"""A gateway as member of its group: when it becomes active, loses its lease, and gives up its role.

Input: role frames, times, and the actions of a session; there is no log, no socket and no waiting. Like the real one,
the fake session takes a role in the next iteration of the event loop. A real cluster cannot deliver a grant or end a
session between two chosen steps of that loop.
"""

import asyncio
import struct
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any

import pytest
from sequencer.errors import FencedError, NotActiveError, SequencerError, SessionClosedError
from sequencer.gateway import DemoteReason, Gateway, GatewaySettings, GatewayState
from sequencer.gateway._member import Member
from sequencer.gateway._role import (
    Announcement,
    RoleView,
    Sign,
    encode_announcement,
    encode_sign,
    read_sign,
)
from sequencer.gateway._settings import group_id
from sequencer.types import FrameKind, Position

GROUP = group_id("doors")
TIMEOUT_S = 8.0
SETTINGS = GatewaySettings(
    cluster="c", addresses=("a:1",), group="doors", name="east", public="ws://east", timeout_s=TIMEOUT_S
)
OTHER = 9
"""The session of another gateway."""


class FakeSession:
    """A session in a role group; the test can end it."""

    id = 7

    def __init__(self, epoch: int) -> None:
        self.epoch = epoch
        self.end: SequencerError | None = None
        self.role = 0
        self.published: list[bytes] = []
        self.is_closed = False

    def _watch_classes(self) -> None:
        pass

    def _check_values(self, kind: type, payload: bytes) -> None:
        pass

    def set_role(self, role_epoch: int) -> None:
        """Take the role in the next iteration of the event loop."""
        asyncio.get_running_loop().call_soon(setattr, self, "role", role_epoch)

    def publish_nowait(
        self, payload: bytes, *, schema_id: int = 0, schema_version: int = 0, cause: Position | None = None
    ) -> "asyncio.Future[Position]":
        """Record the payload."""
        if not self.role:
            raise NotActiveError("The session does not hold the role.")
        self.published.append(payload)
        return asyncio.get_running_loop().create_future()

    async def close(self) -> None:
        """Record the close."""
        self.is_closed = True

    def abandon(self) -> None:
        """End the session with an error."""
        self.end = SessionClosedError("abandoned")


class Recorder(Gateway):
    """Records its callbacks."""

    def __init__(self) -> None:
        super().__init__()
        self.told: list[object] = []

    def on_promote(self, role_epoch: int) -> None:
        """Record the promotion."""
        self.told.append(role_epoch)

    def on_demote(self, reason: DemoteReason) -> None:
        """Record the demotion."""
        self.told.append(reason)


class Line:
    """A gateway that is waiting for its role, and the role frames that it reads."""

    def __init__(self) -> None:
        self.now_s = 100.0
        self.role = RoleView(GROUP)
        self.gateway = Recorder()
        self.sessions: list[FakeSession] = []
        self.tasks: list[asyncio.Task[None]] = []
        self.member = Member(
            SETTINGS,
            self.gateway,
            self.role,
            open_session=self._open,
            spawn=self._spawn,
            clock=lambda: self.now_s,
        )

    @property
    def session(self) -> FakeSession:
        """Return the newest session."""
        return self.sessions[-1]

    def speaks(self) -> bool:
        """Return whether the gateway is active and its lease is valid now."""
        return self.member.may_speak

    async def _open(self, _timeout_s: float) -> FakeSession:
        self.sessions.append(FakeSession(epoch=len(self.sessions) + 1))
        return self.session

    def _spawn(self, work: Coroutine[Any, Any, None]) -> "asyncio.Task[None]":
        self.tasks.append(asyncio.create_task(work))
        return self.tasks[-1]

    def after(self, seconds: float) -> None:
        """Advance the clock, and let the gateway check its state."""
        self.now_s += seconds
        self.member.look()

    def grant(self, role_epoch: int, session: int, session_epoch: int) -> None:
        """Let the gateway read a role grant."""
        payload = struct.pack("<II", GROUP, session_epoch)
        self.role.read(FrameKind.ROLE_GRANTED, session, role_epoch, payload)
        self.member.look()

    def close(self, session: int) -> None:
        """Let the gateway read the close of a session."""
        self.role.read(FrameKind.SESSION_CLOSE, session, 1, b"")
        self.member.look()

    def read_sign(self, payload: bytes, *, source: int, role_epoch: int) -> None:
        """Let the gateway read a heartbeat."""
        sign = self.role.read_message(source, role_epoch, payload)
        assert sign is not None
        self.member.on_sign(sign)
        self.member.look()

    def return_sign(self) -> None:
        """Let the gateway read back its own newest heartbeat."""
        self.read_sign(self.session.published[-1], source=FakeSession.id, role_epoch=self.member.role_epoch)

    async def act(self, role_epoch: int = 3) -> None:
        """Give the gateway the role, and make it active."""
        self.member.stand_in_line()
        await turns()
        self.grant(role_epoch, FakeSession.id, self.session.epoch)
        await turns()
        self.return_sign()


async def turns() -> None:
    """Run all tasks that do not wait for time to pass."""
    for _ in range(5):
        await asyncio.sleep(0)


Story = Callable[[Line], Awaitable[None]]


def told(story: Story) -> None:
    """Run a test with a new gateway."""

    async def run() -> None:
        line = Line()
        await story(line)
        for task in line.tasks:
            task.cancel()
        for found in await asyncio.gather(*line.tasks, return_exceptions=True):
            assert found is None or isinstance(found, asyncio.CancelledError), found

    asyncio.run(run())


def test_the_first_sign_leaves_as_soon_as_the_session_has_the_role_and_it_acts_when_that_is_back() -> None:
    async def story(line: Line) -> None:
        line.member.stand_in_line()
        await turns()
        assert line.member.state is GatewayState.WARM
        line.grant(3, FakeSession.id, 1)
        assert (line.member.state, line.session.published) == (GatewayState.GRANTED, [])
        # The clock does not advance, and `look` is not called.
        await turns()
        assert [read_sign(it) for it in line.session.published] == [
            Sign(line.member._life, 1, "ws://east", line.member.code)
        ]
        assert not line.speaks()
        line.return_sign()
        assert line.speaks()
        assert line.gateway.told == [3]

    told(story)


def test_one_that_starts_leaves_the_session_of_a_killed_process_alone_until_the_role_has_ended() -> None:
    async def story(line: Line) -> None:
        line.grant(3, OTHER, 1)
        line.member.stand_in_line()
        line.after(TIMEOUT_S - 1)
        await turns()
        assert line.sessions == [], "the role may be that of its own previous process"
        line.close(OTHER)
        await turns()
        assert len(line.sessions) == 1

    told(story)


@pytest.mark.parametrize("is_heard", [True, False])
def test_one_that_starts_stands_in_line_once_the_holder_is_heard_or_nothing_happens_for_long(
    is_heard: bool,
) -> None:
    async def story(line: Line) -> None:
        line.grant(3, OTHER, 1)
        line.member.stand_in_line()
        await turns()
        assert line.sessions == []
        if is_heard:
            line.read_sign(encode_sign(Sign(1, 1, "ws://other")), source=OTHER, role_epoch=3)
        else:
            line.after(2 * TIMEOUT_S)
        await turns()
        assert len(line.sessions) == 1

    told(story)


def test_one_that_starts_while_its_previous_process_is_still_active_does_not_fence_it() -> None:
    async def story(line: Line) -> None:
        line.member.relay = "10.0.0.1:4000"
        line.grant(3, OTHER, 1)
        line.member.stand_in_line()
        own = encode_announcement(Announcement("10.0.0.2:4000", SETTINGS.name))
        assert line.role.read_message(OTHER, 3, own) is None
        for _ in range(40):
            line.read_sign(encode_sign(Sign(1, 1, "ws://east")), source=OTHER, role_epoch=3)
            line.after(TIMEOUT_S / 8)
            await turns()
        assert line.sessions == []
        line.close(OTHER)
        await turns()
        assert len(line.sessions) == 1

    told(story)


def test_without_a_sign_it_is_silent_after_half_its_time_out_whether_it_looks_or_not_and_goes_on_with_the_next() -> (
    None
):
    async def story(line: Line) -> None:
        await line.act()
        line.now_s += TIMEOUT_S / 2
        assert not line.speaks()
        with pytest.raises(NotActiveError):
            line.member.publish(Sign(1, 1, ""))
        assert line.gateway.told == [3], "it has not looked"
        line.member.look()
        assert (line.member.state, line.gateway.told) == (GatewayState.SILENT, [3, DemoteReason.SILENT])
        line.return_sign()
        assert line.gateway.told == [3, DemoteReason.SILENT, 3], "in the same role"
        assert line.speaks()

    told(story)


def test_signs_that_come_back_let_it_go_on() -> None:
    async def story(line: Line) -> None:
        await line.act()
        for _ in range(40):
            line.after(TIMEOUT_S / 8)
            line.return_sign()
        assert len(line.session.published) == 41
        assert line.member.lease_s == TIMEOUT_S / 2
        assert line.gateway.told == [3]

    told(story)


def test_a_role_that_it_cannot_use_for_a_time_out_is_given_up() -> None:
    async def story(line: Line) -> None:
        await line.act()
        line.after(TIMEOUT_S / 2)
        line.after(TIMEOUT_S - 0.1)
        assert line.member.counts["given_up"] == 0
        line.after(0.1)
        line.member.look()
        await turns()
        assert line.member.counts["given_up"] == 1
        assert (len(line.sessions), line.member.state, line.member.role_epoch) == (2, GatewayState.WARM, 0)

    told(story)


def test_a_frame_that_ends_its_role_ends_what_it_does() -> None:
    async def story(line: Line) -> None:
        await line.act()
        line.close(OTHER)
        assert line.speaks()
        line.close(FakeSession.id)
        assert (line.member.state, line.member.role_epoch) == (GatewayState.WARM, 0)
        assert line.gateway.told == [3, DemoteReason.TAKEN]

    told(story)


def test_a_hand_over_ends_what_it_does_then_its_session_and_it_stands_in_line_again() -> None:
    async def story(line: Line) -> None:
        await line.act()
        leaving = line.member.leave(is_final=False)
        line.member.cease()
        assert (line.gateway.told, line.session.is_closed) == ([3, DemoteReason.HANDED_OVER], False)
        await leaving
        assert line.session.is_closed
        await turns()
        assert (len(line.sessions), line.member.state) == (2, GatewayState.WARM)

    told(story)


def test_one_whose_name_another_process_has_opened_ends() -> None:
    async def story(line: Line) -> None:
        await line.act()
        line.session.end = FencedError("another process", session=7, epoch=2)
        with pytest.raises(FencedError):
            line.member.look()
        assert line.gateway.told == [3, DemoteReason.TAKEN]

    told(story)


def test_nobody_is_sent_to_a_gateway_that_does_not_act() -> None:
    async def story(line: Line) -> None:
        await line.act()
        assert line.member.active_address == "ws://east"
        line.after(TIMEOUT_S / 2)
        assert line.member.active_address == "", "silent"
        line.return_sign()
        assert line.member.active_address == "ws://east"
        line.member.cease()
        assert line.member.active_address == "", "leaving"
        line.grant(4, OTHER, 1)
        assert line.member.active_address == "", "its successor has given no sign yet"
        line.read_sign(encode_sign(Sign(1, 1, "ws://west")), source=OTHER, role_epoch=4)
        assert line.member.active_address == "ws://west"
        line.close(OTHER)
        assert line.member.active_address == ""

    told(story)
