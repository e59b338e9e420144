"""Base class for the gateways of all protocols, and their interface to the log."""

import asyncio
import socket
from collections.abc import AsyncGenerator, Awaitable, Callable, Coroutine, Iterable, Mapping, Sequence
from pathlib import Path
from types import MappingProxyType
from typing import TYPE_CHECKING, Any, ClassVar, NamedTuple, Protocol

import msgspec

from sequencer.client import Restore
from sequencer.gateway._states import DemoteReason, GatewayState
from sequencer.gateway._typed_state import TypedState, state_types
from sequencer.types import FrameKind, Position

if TYPE_CHECKING:
    from prometheus_client.core import Metric

    from sequencer.gateway._services import Services
    from sequencer.object_store import ObjectStore

_TYPED_STATE = "_sequencer_typed_state"


class Note(msgspec.Struct, frozen=True, gc=False):
    """Bytes that the active gateway writes to the log for its own group, such as a fact about a client's session.

    A note needs no schema and no service. Publish it like a message, and list this class in `Gateway.messages` to
    receive the notes of the group. Nobody else can write them, but every reader of the log can read them.
    """

    data: bytes


class LogMessage(NamedTuple):
    """Message or output in the log."""

    position: Position
    timestamp_ns: int
    """Time at which the leader admitted the message, in nanoseconds since the Unix epoch."""
    kind: FrameKind
    source_id: int
    """Id of the session or service that sent the message."""
    epoch: int
    sequence: int
    cause: Position
    """Position of the frame that this one answers; 0 for none."""
    schema_id: int
    value: msgspec.Struct | None
    """Decoded payload; None for a client's message that cannot be decoded. At such an output the gateway halts, unless
    it lies in front of the finalization of cluster version 5."""

    @property
    def time_ns(self) -> int:
        """The same as `timestamp_ns`, so that the message can tell an `ExpiringMap` the time."""
        return self.timestamp_ns

    @property
    def _is_strict(self) -> bool:
        """A gateway has no epochs, and its `ExpiringMap` must equal that of an earlier release."""
        return False


class Link(Protocol):
    """Interface of a gateway to the log and its group. Use it only in the thread of the event loop."""

    @property
    def _services(self) -> Services:
        """Answers of the leader about services, for the protocols of this package."""

    @property
    def _cluster_version(self) -> int:
        """Newest cluster version whose finalization the gateway has read."""

    @property
    def state(self) -> GatewayState:
        """State of the gateway."""

    @property
    def may_speak(self) -> bool:
        """Whether the gateway is active at this moment.

        Check before each message to a client, because it can change at any time.
        """

    @property
    def position(self) -> Position:
        """Position up to which the log was read."""

    @property
    def sees_restores(self) -> bool:
        """Whether a restore to this position or a later one will reach `on_cluster_restored`.

        It is true once the gateway, or the one whose snapshot it has, has read the finalization of cluster version 4.
        """

    @property
    def directory(self) -> Path | None:
        """Place for files of this gateway that outlive its process; None if it has no state directory.

        The directory may not exist yet. Another gateway may start without these files, so keep only what the log has.
        """

    @property
    def role_epoch(self) -> int:
        """Epoch of the role while this gateway holds it, otherwise 0."""

    @property
    def active_address(self) -> str:
        """Public address of the active gateway, as it announces in the log; empty if no gateway is known to be active.

        It is the address of this gateway only while this gateway is active.
        """

    @property
    def other_acts(self) -> bool:
        """Whether another gateway of the group holds the role, as far as the log was read.

        Its address may be unknown.
        """

    def publish(self, message: msgspec.Struct, *, cause: Position | None = None) -> asyncio.Future[Position]:
        """Publish a message under the role. The returned future has the results of `Session.publish`.

        A `RetryableError` or `RejectedError` means that the message is not in the log. Only after a
        `SessionClosedError` it may be in the log.

        Raises:
            NotActiveError: This gateway is not active. Nothing was published.
            WindowFullError: Too many messages are not acknowledged. Nothing was published.
            MisuseError: The class is not a message.
        """

    def listen(self, host: str, port: int, *, active_only: bool = False) -> socket.socket:
        """Open a port for clients, and return a listening socket for a server of `asyncio`.

        Call it in `on_start`. With `GatewaySettings.relay_host`, clients may connect to any gateway of the group: the
        server gets only the clients of the active gateway, and a warm gateway relays its clients to that one. They keep
        their address as `peername`, and are disconnected when another gateway gets the role. Without that setting, the
        server gets all clients.

        Args:
            active_only: Without a relay, let the kernel refuse connections while this gateway is not active, so that
                clients try their next address. During an election in the cluster, new connections wait instead. With a
                relay, accept only relayed clients whose address is known, which those of release 0.2.0 are not.

        Raises:
            OSError: The port is in use, or the host has no such address.
        """

    def read_log(self, begin: Position, end: Position) -> AsyncGenerator[LogMessage]:
        """Read a part of the log again, for example to resend messages that a client has missed.

        The result ends before the first message that `on_log_message` has not received yet. Close the generator, or
        read it to its end.

        Args:
            begin: Position of a message that `on_log_message` has received.
            end: Position after the last message to read.

        Returns:
            Messages and outputs of the classes in `Gateway.messages` from `begin` to `end`, in order.

        Raises:
            SubscriptionEndedError: The log no longer contains this part.
        """

    def record_route(self, recipient: int | str, number: int = 0, content: object = None) -> None:
        """State that the current message of the log becomes a numbered message for a recipient. This sends nothing.

        Call it in `on_log_message`, also while the gateway is warm or the recipient is not connected. A new version
        gets the role only if it records the same routes as the active gateway; see `GatewaySettings.check_code`.

        Args:
            recipient: Account, topic or session of the protocol.
            number: Sequence number that the recipient sees.
            content: What else must stay the same: bytes, text, or a value that msgspec can encode.
        """

    def spawn(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        """Run a coroutine as a background task.

        If it fails, the gateway stops with its error. The task is cancelled when the gateway stops.
        """

    def hand_over(self, *, stays_back: bool = False) -> None:
        """Hand over the role to the next gateway of the group, and continue as a warm one.

        Args:
            stays_back: Wait for the role again only when another gateway has it, or after the timeout. Otherwise a
                gateway that has just handed over the role too may come too late.
        """


class Gateway:
    """Base class of a gateway. Derive a class from it for each protocol.

    The host calls all methods in the thread of the event loop, in the order of the log. They must not block. Send data
    from the log to clients only in response to `on_log_message` and while `link.may_speak` is true. Then clients
    receive only committed data.

    Declare the attributes that follow the log with their types, as in `balances: State[dict[str, int]]`, and assign
    them in `__init__`. Snapshots then save them like the state of a state machine. Or define `snapshot` and `restore`.

    Class attributes:
        messages: Classes of the messages and outputs to receive, each with its schema. With `Notice`, the gateway also
            receives the notices of all services: `source_id` is the service, and `cause` the message that it has not
            handled. With `Reply`, it receives the replies to requests with a key, which also answer repeats.
        state_version: Version of the declared state, or of what `snapshot` returns. Snapshots of other versions are
            skipped, and the log is read from the beginning. A canary compares its state only with one of the same
            version.
        needs_history: False if no message from before the group's first gateway can change the state. Without a
            snapshot, the gateway then starts where its group was created, and not at the beginning of the log.
        is_stateless: True if the class remembers nothing of earlier messages. Its snapshots then have only the position
            and the role, so neither a restart nor a restore needs older log. It has no effect on a class with declared
            state or its own `snapshot`.
        config_type: Struct with the fields of the `--config` file; None for no configuration.
        request_kind: Name by which commands find the groups of a protocol, such as `FIX`; empty for no requests.

    Attributes:
        link: Interface to the log and the group; set before `on_start`.
        config_path: The `--config` file, for a class that reads it again while it runs; None without a file.
        metric_labels: `group` and `name` of this gateway, for its own metrics; set before `on_start`.
    """

    messages: ClassVar[Sequence[type[msgspec.Struct]]] = ()
    state_version: ClassVar[int] = 1
    needs_history: ClassVar[bool] = True
    is_stateless: ClassVar[bool] = False
    config_type: ClassVar[type[msgspec.Struct] | None] = None
    request_kind: ClassVar[str] = ""
    _uncompared: ClassVar[tuple[str, ...]] = ()
    """Fields of the snapshot that a canary does not compare, because gateways of earlier releases lack them."""

    _stores: Sequence[tuple[ObjectStore, str, int]] = ()
    """Each store of the gateway, with its cluster and the id of its group; set before `on_start`."""

    link: Link
    config_path: Path | None = None
    metric_labels: Mapping[str, str] = MappingProxyType({})

    def __init__(self, config: msgspec.Struct | None = None) -> None:
        self.config = config

    def _save_failure(self) -> str:
        """Return why the files of this class in `Link.directory` cannot be saved; empty if they can."""
        return ""

    async def _take_leave(self) -> None:
        """Say the last words to clients, in front of a planned handover. The gateway is still active."""

    def _on_restore(self, _is_lossless: Callable[[], Awaitable[bool]]) -> None:
        """Follows `on_cluster_restored`. The function asks the stores whether that restore has lost nothing."""

    async def on_start(self) -> None:
        """Start the gateway, for example listen on a port. Called before the log is read, so clients may have to wait.

        An `OSError`, for example for a port in use, ends the process with a message. `on_stop` is not called then.
        """

    def on_log_message(self, message: LogMessage) -> None:
        """Update the state with the next message or output.

        An active gateway also sends it to the clients that it concerns.
        """

    def on_batch_end(self) -> None:
        """Called after one or more messages that have arrived together, before any other method of the gateway.

        Send here what `on_log_message` has gathered, with one write for each client. Check `link.may_speak` first. The
        batches differ between gateways, so do not change the state.
        """

    def on_cluster_restored(self, restore: Restore) -> None:
        """Called where the log of a restored cluster begins, in each process that reads this position.

        Clients may have seen messages that the cluster has lost. Change the state as the protocol requires, for example
        to reset sequence numbers, but only as a function of the log.
        """

    def on_promote(self, role_epoch: int) -> None:
        """Called when the gateway becomes active.

        It has read all messages that its predecessor published; no more of them will follow. If `role_epoch` is the
        same as at the last call, the gateway was only silent for a while, and its own messages may still be in flight.
        """

    def on_demote(self, reason: DemoteReason) -> None:
        """Called when the gateway is no longer active. After an election in the cluster it may soon be active again.

        Send no data from the log until `on_promote`. If `link.other_acts` is true, disconnect the clients;
        `link.active_address` may contain the address for them.
        """

    def on_tick(self) -> None:
        """Called periodically; see `GatewaySettings.tick_s`."""

    async def on_request(self, request: bytes) -> bytes | None:
        """Return the reply to a request of an administrator, or None to let it be repeated. The reply enters the log.

        Only the active gateway of a class with a `request_kind` gets requests, one at a time, and never from old log.
        It may lose its role meanwhile, and the same request may arrive again.
        """
        return None

    async def on_stop(self) -> None:
        """Stop the gateway, for example close its port. The role is already handed over."""

    def snapshot(self) -> bytes | None:
        """Return the encoded state, or None for no snapshots. The state must depend only on the log that was read.

        The host may call this method in a forked copy of the process. So it must not change anything, use a connection,
        or wait for another thread. By default it encodes the attributes that are declared as `State`.
        """
        return None if (typed := typed_state(self)) is None else typed.encode()

    def restore(self, state: bytes) -> None:
        """Restore a state that `snapshot` returned."""
        if (typed := typed_state(self)) is not None:
            typed.restore(state)

    def start_trouble(self) -> str:
        """Return why this code must not replace the other gateways; empty if it may. Called in another thread.

        The probe `/startedz` then fails with this text, which stops a rolling upgrade.
        """
        return ""

    def metrics(self) -> Iterable[Metric]:
        """Return metrics of the protocol. Called in another thread."""
        return ()


def typed_state(gateway: Gateway) -> TypedState | None:
    """Return the declared state of a gateway; None if it has none. Hosts call this first, before the state changes.

    Raises:
        MisuseError: The declared state cannot be saved.
    """
    if _TYPED_STATE not in vars(gateway):
        vars(gateway)[_TYPED_STATE] = TypedState(gateway) if state_types(type(gateway)) else None
    found: TypedState | None = vars(gateway)[_TYPED_STATE]
    return found
