"""Turns the committed frames into the plain values that the oracle folds."""

from collections import Counter
from math import inf

import msgspec
from life import oracle
from life.releases import AUDIT, DEPOSIT, HOLD, POISON
from sequencer import _native
from sequencer._records._bodies import read_record
from sequencer.types import FrameKind, service_id

NAME = "bank"
SERVICE = service_id(NAME)
_DECIDING = (FrameKind.PROMOTE, FrameKind.ROLLBACK, FrameKind.CANCEL, FrameKind.SKIP)
_TOLD = (*_DECIDING, FrameKind.OUTPUT_END, FrameKind.DIVERGENCE_REPORT, FrameKind.CLUSTER_VERSION)
_UNTOLD_FIELDS = {"data", "hash", "code", "digest", "seconds_ns", "schemas", "timeout_ns"}


class LogFacts:
    """What the log says about the bank.

    Attributes:
        started: Position of the log and release, for each replica that was started.
        outputs: Cause and fields of each output.
        starts: First position of each epoch according to `converted`, by the position of its request.
        returns: The starts of those switches that return to older code.
        silent_rewinds: The starts of those rewinds that leave an epoch without outputs.
        decisions: Positions of the frames that change who answers, or what is answered.
        records: Number of records and frames about versions, which ambushes wait for.
        requested: That number in front of the newest request for a switch.
        poisoned_at: Position of the newest deposit of `POISON`.
        newer_at: Position of the newest deposit in version 2 of its schema.
        held_at: Position of the newest message that sets a timer.
        pending: Position of the switch that waits for its decision.
        divergences: Positions of the reports that a replica differs from the log.
        reads_from, answers_from: First position of the service's inputs, and of those that it answers.
    """

    def __init__(self, first, read_frames, tell):
        self._first, self._read_frames, self._tell = first, read_frames, tell
        self._frames, self._skips, self._epochs, self._take_overs = [], {}, {}, {}
        self._books, self._unanswered, self._is_strict = None, {}, False
        self.reads_from = self.answers_from = 0
        self.started, self.outputs, self.decisions, self.divergences = [], [], [], []
        self.starts, self.returns, self._states = {}, set(), {}
        self.end, self.records, self.requested, self.pending = 0, 0, -1, None
        self.poisoned_at, self.newer_at, self.held_at, self.counts = -1, -1, -1, Counter()
        self.silent_rewinds, self._answering = set(), 1
        self._open, self._runners, self.switched_ns, self._rewound = 1, {}, 0, 0

    @property
    def awaits_end(self):
        """Whether a frame has announced an epoch, and the one before it has not ended."""
        return max(self.read()._epochs, default=1) > self._open

    @property
    def is_rewound(self):
        """Whether a rewind has announced the newest epoch."""
        return max(self.read()._epochs, default=1) == self._rewound

    def runner(self, releases):
        """Return the release whose replicas answer; after a rollback, they may run the code of another one."""
        active = self.books().release
        epoch = sorted([1, *self._epochs])[len(self.books().changes)]
        version = self._runners.get(epoch, 1)
        return (
            active
            if version == active.version
            else next(one for one in releases[::-1] if one.version == version)
        )

    def releases(self, upto=inf):
        """Return the release of each epoch, up to the epoch with a number."""
        later = (release for epoch, (_, _, release) in sorted(self._epochs.items()) if epoch <= upto)
        return [self._first, *later]

    def read(self):
        """Read the frames that are new."""
        for frame in self._read_frames():
            self.end, self._books = frame.end, None
            self._frames.append(oracle.Frame(frame.at, frame.timestamp_ns, *_input(frame)))
            if frame.kind == FrameKind.MESSAGE and frame.schema_id == DEPOSIT:
                self.poisoned_at = (
                    frame.at if self._frames[-1].fields["cents"] == POISON else self.poisoned_at
                )
                self.newer_at = frame.at if frame.schema_version > 1 else self.newer_at
            elif frame.kind == FrameKind.MESSAGE and frame.schema_id == HOLD:
                self.held_at = frame.at
            elif frame.source_id == SERVICE and frame.kind == FrameKind.OUTPUT:
                self.outputs.append((frame.cause, msgspec.msgpack.decode(frame.payload)))
                self._answering = frame.epoch
            elif frame.source_id == SERVICE and frame.kind == FrameKind.SERVICE_REGISTRATION:
                self._is_strict |= frame.schema_version >= 1
            elif frame.source_id == SERVICE and frame.kind in _TOLD:
                self._note(frame)
        return self

    def books(self):
        """Return the oracle's books for the log so far."""
        if self.read()._books is None:
            self._books = self._fold(self._unanswered)
        return self._books

    def statements(self):
        """Return the right answers to queries.

        A version that takes over answers no query in front of its epoch. From there on, its answers come from the
        state that has given its outputs.
        """
        found, taken = self.read()._fold({}).statements, {}
        for before, unanswered in sorted(self._unanswered.items()):
            start = min((one[0] for epoch, one in self._epochs.items() if epoch > before), default=inf)
            taken[before] = unanswered
            later = self._fold(taken).statements
            at_start = [state for at, state in later if at <= start][-1]
            found = [one for one in found if one[0] < start] + [(start, at_start)]
            found += [one for one in later if one[0] > start]
        return found

    def _fold(self, unanswered):
        switches, before = [], 1
        for epoch, (start, is_rescue, release) in sorted(self._epochs.items()):
            rescue = start if is_rescue else self._take_overs.get(before, inf)
            taken_from = unanswered.get(before, inf) if epoch in self._states else inf
            switches.append(
                oracle.Switch(start, rescue, release, self._states.get(epoch, "continued"), taken_from)
            )
            before = epoch
        frames = [one for one in self._frames if one.at >= self.reads_from]
        return oracle.fold(
            self._first, frames, switches, self._skips, self.answers_from, is_strict=self._is_strict
        )

    def _note(self, frame):
        kind, record = FrameKind(frame.kind), read_record(frame)
        name, fields = record or (kind.name.lower(), {})
        if kind in _DECIDING or name in ("switch", "take_over"):
            self.requested = self.records
        self.records += 1
        self.counts[" ".join(filter(None, (name, *map(fields.get, ("kind", "method", "reason")))))] += 1
        shown = {"epoch": frame.epoch, "cause": frame.cause, **fields}
        text = " ".join(
            f"{key}={value}" for key, value in shown.items() if value and key not in _UNTOLD_FIELDS
        )
        self._tell(f"log {frame.at}: {name} {text}", frame.timestamp_ns)
        if kind in _DECIDING or name in ("converted", "take_over"):
            self.decisions.append(frame.at)
        if name == "switch":
            self.pending = None if fields["method"].startswith("frame") else frame.at
        elif name == "void":
            self.pending = None
        elif name == "converted":
            self.pending, self.starts[fields["request"]] = None, fields["start"]
            version = fields["version"]
            self._add(fields["epoch"], fields["request"], version, fields.get("runner") or version, True)
            self._open, self.switched_ns = fields["epoch"], frame.timestamp_ns
        elif kind == FrameKind.OUTPUT_END:
            self._open = min((epoch for epoch in self._epochs if epoch > frame.epoch), default=self._open)
        elif kind == FrameKind.PROMOTE:
            body = _native.decode_body(kind, frame.payload)
            start, self.switched_ns = max(frame.at, body["at"]), frame.timestamp_ns
            self._add(frame.epoch, start, *_native.decode_version(body["version"]), False)
            if name != "continuation" and fields.get("state") != "continued":
                self._states[frame.epoch] = "recomputed"
        elif kind == FrameKind.ROLLBACK:
            start = max(frame.at, _native.decode_body(kind, frame.payload)["at"])
            release, runner = self.releases()[-2], self._runners.get(sorted([1, *self._epochs])[-2], 1)
            has_own_state = self._states.get(max(self._epochs), "continued") != "continued"
            if self._answering < max(self._epochs):
                self.silent_rewinds.add(start)
            self._epochs[frame.epoch], self._runners[frame.epoch] = (start, False, release), runner
            # Otherwise the rewind must be lossless, so that the state of the version before is the continued one.
            self._states[frame.epoch] = "rewound" if has_own_state else "continued"
            self.returns.add(start)
            self._rewound = frame.epoch
        elif kind == FrameKind.CANCEL:
            del self._epochs[frame.epoch]
        elif kind == FrameKind.SKIP:
            self._skips.setdefault(frame.cause, frame.at)
        elif name == "take_over":
            self._take_overs.setdefault(frame.epoch, frame.at)
            self._unanswered.setdefault(frame.epoch, self.outputs[-1][0] + 1 if self.outputs else 0)
        elif kind == FrameKind.DIVERGENCE_REPORT:
            self.divergences.append(frame.at)

    def _add(self, epoch, start, version, runner, is_rescue):
        """Add an epoch. Its code is that of the replicas of its version, or else the one that has answered before."""
        running = [release for at, release in self.started if at <= self.end] if version == runner else []
        release = next(one for one in reversed(self.releases() + running) if one.version == version)
        if version < self.releases()[-1].version:
            self.returns.add(start)
        self._epochs[epoch], self._runners[epoch] = (start, is_rescue, release), runner


def _input(frame):
    """Return schema, version and fields of an input of the bank; nothing for any other frame."""
    if frame.kind == FrameKind.SEQUENCED_QUERY:
        return AUDIT, 1, {}
    if frame.kind != FrameKind.MESSAGE or frame.schema_id not in (DEPOSIT, HOLD):
        return ()
    fields = msgspec.msgpack.decode(frame.payload)
    return frame.schema_id, frame.schema_version, {"cents": fields.get("amount"), **fields}
