"""Reads the rare frames of a log: those that name a service or a session, and those that mark an event."""

from collections import Counter, OrderedDict, deque
from collections.abc import Mapping
from typing import Final

from sequencer._native import Frame
from sequencer._records._bodies import read_promotion, read_record, read_session_name, registered_names
from sequencer._records._switch_records import Converted, SwitchKind, SwitchRecord, Void, read_frame
from sequencer.analysis._values import Event, EventKind
from sequencer.state_machine.versions import LogVersion
from sequencer.types import FrameKind

_EVENTS_MAX: Final = 100
"""Newest events of each kind that are kept."""
_NAMES_MAX: Final = 1 << 15
"""Newest names of services, and of sessions, that are kept."""


class Events:
    """Collects events and names, with bounded memory.

    Args:
        names: Names of services by id, from outside the log.
        is_whole: Whether the frames begin with the first of the log.
    """

    def __init__(self, names: Mapping[int, str], *, is_whole: bool) -> None:
        self.counts: Counter[EventKind] = Counter()
        self._services = OrderedDict(names)
        self._sessions: OrderedDict[int, str] = OrderedDict()
        self._events = {kind: deque[Event](maxlen=_EVENTS_MAX) for kind in EventKind}
        self._cluster_version = 1 if is_whole else None
        self._switches: dict[int, SwitchRecord] = {}
        self._promotions: dict[int, tuple[int, Event]] = {}
        self._is_after_gap = False
        self._gap: Event | None = None

    def service_name(self, service: int) -> str:
        """Return the name of a service, or else words with its id."""
        return self._services.get(service, f"service {service}")

    def session_name(self, session: int) -> str:
        """Return the name of a session, or else words with its id."""
        return self._sessions.get(session, f"session {session}")

    def in_order(self) -> list[Event]:
        """Return the kept events in the order of the log."""
        return sorted((one for kind in self._events.values() for one in kind), key=lambda one: one.position)

    def add_gap(self) -> None:
        """Note that a restore lies in front of the next frame. Before cluster version 4, it leaves no record."""
        self._is_after_gap = True

    def add(self, frame: Frame) -> None:
        """Read a frame that `LogScan.add` has returned."""
        service = frame.source_id
        match frame.kind:
            case FrameKind.SESSION_OPEN:
                _remember(self._sessions, frame.source_id, read_session_name(frame.payload))
            case FrameKind.SERVICE_REGISTRATION:
                _remember(self._services, service, registered_names([frame]).get(service))
            case FrameKind.NEW_TERM:
                if self._is_after_gap:
                    self._is_after_gap = False
                    self._gap = self._mark(EventKind.RESTORE, frame, "A restored cluster continues the log.")
                self._mark(EventKind.ELECTION, frame, f"Node {frame.source_id} leads term {frame.term}.")
            case FrameKind.PROMOTE:
                self._promotions[service] = (
                    frame.epoch,
                    self._mark_switch(frame, read_promotion(frame.payload)),
                )
            case FrameKind.ROLLBACK:
                text = f"{self.service_name(service)} returns to its previous version."
                self._promotions[service] = frame.epoch, self._mark(EventKind.ROLLBACK, frame, text, service)
            case FrameKind.CANCEL:
                epoch, event = self._promotions.pop(service, (None, None))
                if epoch == frame.epoch:
                    self._unmark(event)
            case FrameKind.CLUSTER_VERSION if frame.epoch:
                self._add_version(frame)
            case _:
                self._add_record(frame)

    def _add_version(self, frame: Frame) -> None:
        # The leader repeats the current version whenever members compare their ledgers.
        if self._cluster_version is None:
            text = f"Cluster version {frame.epoch} is finalized, unless the log before this range has it already."
            self._mark(EventKind.UPGRADE, frame, text)
        elif frame.epoch > self._cluster_version:
            self._mark(EventKind.UPGRADE, frame, f"Cluster version {frame.epoch} is finalized.")
        self._cluster_version = frame.epoch

    def _add_record(self, frame: Frame) -> None:
        service = frame.source_id
        match read_frame(frame):
            case SwitchRecord() as switch:
                self._switches[service] = switch
            case Converted(version=version):
                self._mark_switch(frame, version)
            case Void(reason=reason):
                self._switches.pop(service, None)
                text = f"A switch of {self.service_name(service)} is void ({reason}), and its version stays."
                self._mark(EventKind.VOID, frame, text, service)
            case _ if (record := read_record(frame)) and record.name == "restored":
                self._unmark(self._gap)
                self._gap = None
                text = "A {mode} continues the log of cluster {ancestor:.36} from position {position}."
                self._mark(EventKind.RESTORE, frame, text.format_map(record.fields))

    def _mark_switch(self, frame: Frame, encoded: int) -> Event:
        service, version = frame.source_id, LogVersion.read(encoded)
        switch = self._switches.pop(service, None)
        is_back = switch.kind is not SwitchKind.PROMOTION if switch else version.version != version.runner
        if switch and switch.kind is SwitchKind.REPAIR:
            is_back = version.version < switch.continues
        image = f", in the image {switch.image:.200}" if switch and switch.image else ""
        state = ", with a repaired state" if switch and switch.kind is SwitchKind.REPAIR else ""
        kind, verb = (EventKind.ROLLBACK, "returns") if is_back else (EventKind.PROMOTION, "switches")
        text = f"{self.service_name(service)} {verb} to version {version.version}{image}{state}."
        return self._mark(kind, frame, text, service)

    def _mark(self, kind: EventKind, frame: Frame, text: str, service: int | None = None) -> Event:
        event = Event(kind=kind, position=frame.at, time_ns=frame.timestamp_ns, text=text, service=service)
        self._events[kind].append(event)
        self.counts[kind] += 1
        return event

    def _unmark(self, event: Event | None) -> None:
        if event is not None:
            self.counts -= Counter([event.kind])
            if event in self._events[event.kind]:
                self._events[event.kind].remove(event)


def _remember(names: OrderedDict[int, str], number: int, name: str | None) -> None:
    if name is not None:
        names[number] = name
        names.move_to_end(number)
        if len(names) > _NAMES_MAX:
            names.popitem(last=False)
