"""The holder of a role according to the log, and the lease of a gateway according to its own heartbeats.

Input: frames as tuples, and times as numbers; only the rules are real.
"""

import struct

import pytest
from sequencer.errors import ConfigError
from sequencer.gateway import GatewaySettings
from sequencer.gateway._role import Grant, Lease, RoleView, Sign, encode_sign, read_sign
from sequencer.gateway._settings import group_id
from sequencer.types import FrameKind

GROUP = group_id("doors")
OPEN, CLOSE, GRANTED = FrameKind.SESSION_OPEN, FrameKind.SESSION_CLOSE, FrameKind.ROLE_GRANTED


def grant(view: RoleView, role_epoch: int, session: int, session_epoch: int, *, group: int = GROUP) -> None:
    view.read(GRANTED, session, role_epoch, struct.pack("<II", group, session_epoch))


def test_a_grant_is_ones_own_in_its_session_and_that_sessions_epoch_alone() -> None:
    view = RoleView(GROUP)
    assert view.own(7, 1) == 0
    grant(view, 3, 7, 2)
    assert view.grant == Grant(3, 7, 2)
    assert view.own(7, 2) == 3
    assert view.own(7, 1) == view.own(7, 3) == view.own(8, 2) == 0


@pytest.mark.parametrize("kind", [OPEN, CLOSE])
def test_an_end_of_the_holders_session_ends_the_role(kind: FrameKind) -> None:
    view = RoleView(GROUP)
    grant(view, 3, 7, 2)
    view.read(kind, 8, 1, b"\0" * 16)
    assert view.own(7, 2) == 3, "another session's end changes nothing"
    view.read(kind, 7, 3, b"\0" * 16)
    assert view.grant is None
    grant(view, 4, 8, 1)
    assert view.own(8, 1) == 4


def test_roles_of_other_groups_and_other_frames_change_nothing() -> None:
    view = RoleView(GROUP)
    grant(view, 3, 7, 2)
    grant(view, 9, 8, 1, group=GROUP + 1)
    view.read(FrameKind.MESSAGE, 7, 3, b"\0" * 16)
    view.read(GRANTED, 8, 9, b"short")
    assert view.own(7, 2) == 3


def test_a_lease_lasts_half_a_time_out_from_when_the_newest_sign_that_came_back_was_sent() -> None:
    lease = Lease(2.0)
    assert not lease.holds(0.0)
    lease.sent(1, 10.0)
    lease.sent(2, 10.25)
    assert not lease.holds(10.3), "a sign that has not come back says nothing"
    assert lease.returned(1)
    assert lease.holds(10.99)
    assert not lease.holds(11.0)
    assert lease.returned(2)
    assert lease.holds(11.24)
    assert not lease.holds(11.25)


def test_signs_that_come_late_or_twice_or_were_never_sent_do_not_lengthen_a_lease() -> None:
    lease = Lease(2.0)
    lease.sent(1, 10.0)
    lease.sent(2, 11.0)
    assert lease.returned(2)
    assert lease.returned(1), "the older one, later"
    assert not lease.holds(12.0)
    assert not lease.returned(2)
    assert not lease.returned(99)


def test_signs_beyond_the_bound_are_forgotten() -> None:
    lease = Lease(2.0)
    for number in range(100):
        lease.sent(number, float(number))
    assert not lease.returned(0)
    assert lease.returned(99)
    assert lease.holds(99.5)


def test_a_sign_is_read_as_it_was_written_and_nothing_else_is_one() -> None:
    sign = Sign(2**63 - 1, 5, "ws://127.0.0.1:1")
    assert read_sign(encode_sign(sign)) == sign
    for other in (b"", b"seqgwsn1", b"seqgwsn1\xff\xff", encode_sign(sign)[1:], b"\x93\x01\x02\xa0"):
        assert read_sign(other) is None


@pytest.mark.parametrize(
    ("changes", "path"),
    [
        ({"group": ""}, "name"),
        ({"name": "n" * 64}, "name"),
        ({"timeout_s": 0.01}, "timeout_s"),
        ({"tick_s": 0.0}, "tick_s"),
        ({"snapshot_bytes": 1}, "snapshot_bytes"),
    ],
)
def test_settings_out_of_bounds_are_named(changes: dict[str, object], path: str) -> None:
    given = {"cluster": "c", "addresses": ("a:1",), "group": "g", "name": "n", **changes}
    with pytest.raises(ConfigError) as caught:
        GatewaySettings(**given).check()  # type: ignore[arg-type]  # the table holds what is wrong
    assert caught.value.path == path
