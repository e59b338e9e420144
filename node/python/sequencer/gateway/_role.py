"""The role of a group according to the log, and the lease that a gateway derives from its own heartbeats.

1. A grant names a session, the epoch of this session, and the epoch of the role. It is valid until a frame closes the
   session or opens it again.
2. While a gateway holds a grant, it publishes *heartbeats* under the role's epoch. The core admits them only from the
   holder, in its epoch. A heartbeat that the gateway reads back therefore proves two facts: the role was still held
   when it was sent, or later; and the gateway has read the whole log up to it.
3. After sending such a heartbeat, the gateway may be active for half of its timeout, by its own clock.

docs/internals/gateways.md explains why half is enough.
"""

from typing import Final, NamedTuple

import msgspec

from sequencer._records._bodies import read_role_grant
from sequencer.client.messages import DECODING_ERRORS
from sequencer.gateway._versions import RELEASED, Versions
from sequencer.types import FrameKind

_SIGN_MAGIC: Final = b"seqgwsn1"
_RELAY_MAGIC: Final = b"seqgwrl1"
_HOLDERS_KEPT: Final = 1024
"""`Link.read_log` skips the notes of earlier ones."""
_SIGNS_KEPT: Final = 64
"""Number of pending heartbeats. Older ones are forgotten, and do not extend the lease when they are read back."""


class Grant(NamedTuple):
    """Grant of the group's role to a session."""

    role_epoch: int
    session: int
    session_epoch: int


class RoleView:
    """The role of one group, as far as the log was read. It depends on the log alone, like a gateway's state.

    Attributes:
        grant: The valid grant; None while no session holds the role.
        address: Public address of the holder, according to its newest heartbeat; empty before the first one.
        relay: Address at which the holder accepts clients of other gateways; empty until it has announced one.
        key: Key with which other gateways name a client at that address; empty for a holder of release 0.2.0.
        name: Name of the holder in the group; empty until it has announced it.
        versions: Versions that may get the role.
        cluster_version: Newest cluster version that a frame has finalized.
        exact_from: Position from which the gateway's code computes decimals exactly; None in front of it.
        holders: Ids of the sessions that have held the role, the latest last. The cluster never uses an id again, and
            admits their messages only while they hold the role.
    """

    def __init__(self, group: int) -> None:
        self._group = group
        self.grant: Grant | None = None
        self.address = ""
        self.relay = ""
        self.key = b""
        self.name = ""
        self.versions = Versions()
        self.cluster_version = 1
        self.exact_from: int | None = None
        self.holders: dict[int, None] = {}

    def read(self, kind: int, source: int, epoch: int, payload: bytes) -> None:
        """Process the next frame of the log, of any kind."""
        if kind == FrameKind.ROLE_GRANTED:
            if (granted := read_role_grant(payload)) is not None:
                group, session_epoch = granted
                if group == self._group:
                    self.grant = Grant(epoch, source, session_epoch)
                    self.holders[source] = self.holders.pop(source, None)
                    if len(self.holders) > _HOLDERS_KEPT:
                        del self.holders[next(iter(self.holders))]
                    self.address = self.relay = self.name = ""
        elif (
            kind in (FrameKind.SESSION_OPEN, FrameKind.SESSION_CLOSE)
            and self.grant is not None
            and self.grant.session == source
        ):
            self.grant = None
            self.address = self.relay = self.name = ""

    def read_message(self, source: int, epoch: int, payload: bytes) -> Sign | None:
        """Process a message without a schema. Return the heartbeat if it is one of the role's holder."""
        if not self.is_holder(source, epoch):
            return None
        sign = read_sign(payload)
        if sign is not None:
            self.address = sign.address
            self.versions.on_heartbeat(sign.code)
        else:
            found = read_announcement(payload)
            if found is not None:
                self.relay, self.name, self.key = found.relay, found.name, found.key
        return sign

    def is_holder(self, source: int, epoch: int) -> bool:
        """Return whether a message with this source and epoch was published under the role."""
        return self.grant is not None and (self.grant.session, self.grant.role_epoch) == (source, epoch)

    def own(self, session: int, session_epoch: int) -> int:
        """Return the role epoch if this session holds the role in this session epoch; otherwise 0."""
        grant = self.grant
        is_own = grant is not None and (grant.session, grant.session_epoch) == (session, session_epoch)
        return grant.role_epoch if grant is not None and is_own else 0


class Sign(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """Heartbeat of a gateway, as a message without a schema in the log."""

    life: int
    """Random number of the sending process, so that no other process takes the heartbeat for its own."""
    number: int
    address: str
    """Public address of the gateway."""
    code: str = RELEASED
    """Its version. Gateways of earlier releases ignore this field."""


_decode_sign = msgspec.msgpack.Decoder(Sign).decode


def encode_sign(sign: Sign) -> bytes:
    """Encode a heartbeat."""
    return _SIGN_MAGIC + msgspec.msgpack.encode(sign)


class Announcement(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """What the holder of the role tells the other gateways, as a message without a schema in the log."""

    relay: str
    """Address at which it accepts their clients."""
    name: str
    """Its name in the group."""
    key: bytes = b""
    """Random bytes of its process, which prove at that address that the sender reads the log."""


_decode_announcement = msgspec.msgpack.Decoder(Announcement).decode


def encode_announcement(announcement: Announcement) -> bytes:
    """Encode an announcement."""
    return _RELAY_MAGIC + msgspec.msgpack.encode(announcement)


def read_announcement(payload: bytes) -> Announcement | None:
    """Decode a message without a schema. Return None if it is not an announcement."""
    if not payload.startswith(_RELAY_MAGIC):
        return None
    try:
        return _decode_announcement(payload[len(_RELAY_MAGIC) :])
    except DECODING_ERRORS:
        return None


def read_sign(payload: bytes) -> Sign | None:
    """Decode a message without a schema. Return None if it is not a heartbeat."""
    if not payload.startswith(_SIGN_MAGIC):
        return None
    try:
        return _decode_sign(payload[len(_SIGN_MAGIC) :])
    except DECODING_ERRORS:
        return None


class Lease:
    """Lease of an active gateway, by its own clock. A new lease for each grant starts as expired.

    Args:
        timeout_s: Timeout of the gateway's session.
    """

    def __init__(self, timeout_s: float) -> None:
        self._half_s = timeout_s / 2
        self._sent: dict[int, float] = {}
        self.until_s = float("-inf")

    def sent(self, number: int, now_s: float) -> None:
        """Record that a heartbeat is published now; it leaves later."""
        self._sent[number] = now_s
        if len(self._sent) > _SIGNS_KEPT:
            del self._sent[next(iter(self._sent))]

    def returned(self, number: int) -> bool:
        """Extend the lease for a heartbeat that was read in the log.

        Return false if it does not belong to this lease.
        """
        sent_s = self._sent.pop(number, None)
        if sent_s is None:
            return False
        self.until_s = max(self.until_s, sent_s + self._half_s)
        return True

    def holds(self, now_s: float) -> bool:
        """Whether the lease is valid."""
        return now_s < self.until_s
