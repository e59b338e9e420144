"""The offsets that a Kafka source folds from its marks match the commands in the log, wherever the log ends.

Input: seeded histories of real frames. Batches break off behind any frame, instances change, cursor records come late,
topics are created again, and strangers publish marks. Each prefix of a history stands for a restore to that position.
The oracle knows only which record each command came from. Planted faults prove that the histories can tell.
"""

import inspect
import random
import sys
import types
from collections import defaultdict

import pytest
from sequencer._native import decode_frames, encode_frame, encode_record
from sequencer.connectors.kafka import _marks
from sequencer.types import FrameKind

GROUP, SCHEMA, TOPICS, PARTITIONS = 77, 5, ("a", "b"), 3
SEEDS = 40
MUTATIONS = {
    "a mark counts without its commands": ("if commands < len(run.offsets):", "if False:"),
    "the last command of a run is not counted": (
        "commands < len(run.offsets)",
        "commands < len(run.offsets) - 1",
    ),
    "runs behind a broken one count": ("            break\n", "            continue\n"),
    "each run counts all commands": ("commands -= len(run.offsets)", "pass"),
    "a broken run skips a record": ("= run.offsets[commands]", "= run.offsets[commands] + 1"),
    "a new mark forgets the one before": ("self._offsets = self.offsets()", "pass"),
    "a new mark keeps the count": ("type=Mark), 0", "type=Mark), self._commands"),
    "a new topic keeps old offsets": (" or result[name].id != topic_id", ""),
    "any session counts": (
        "(frame.source_id, frame.epoch) == self._writer",
        "frame.epoch == self._writer[1]",
    ),
    "a successor's marks are ignored": ('self._writer = found[1]["session"], found[1]["role_epoch"]', "pass"),
    "the summary's writer is ignored": ("group, summary.writer,", "group, (0, 0),"),
    "cursors of other readers count": (" and frame.source_id == self._group", ""),
}


class History:
    """A source that uses the given implementation of marks, and its log."""

    def __init__(self, marks, seed):
        self.marks, self.chance = marks, random.Random(seed)  # noqa: S311
        self.frames, self.origins = [], {}
        self.stored = [(0, 0, marks.Summary())]
        """Number of frames from which each summary is the stored one, with the index of its cursor."""
        self.ids = dict.fromkeys(TOPICS, "0")
        self.records = defaultdict(self._new_partition)
        self.writer = (1, 0)

    def _new_partition(self):
        """Return the offsets that have a command. The others are gaps, or records without one."""
        return [offset for offset in range(200) if self.chance.random() < 0.6]

    def append(self, kind, payload, source, epoch=0, schema=0):
        at = self.frames[-1].end if self.frames else 0
        data = encode_frame(kind, payload, at=at, term=1, source_id=source, epoch=epoch, schema_id=schema)
        self.frames += decode_frames(data, at=at, previous_term=1)

    def store(self, cursor, summary, group=GROUP):
        session, role_epoch = self.writer if group == GROUP else (99, self.writer[1])
        zeros = dict.fromkeys(("rewind", "obeyed", "cursor", "waiting_ns", "problem_at", "reads_archive"), 0)
        fields = {"name": "r", "state": "running", "problem": "", "data": b"", **zeros}
        body = encode_record("reader_cursor", session=session, role_epoch=role_epoch, **fields)[2]
        self.append(FrameKind.CLUSTER_VERSION, body, group)
        if group == GROUP:
            self.stored.append((len(self.frames), cursor, summary))

    def fold(self, length):
        _, cursor, summary = next(one for one in reversed(self.stored) if one[0] <= length)
        fold = self.marks.Fold(self.marks.Summary.decode(summary.encode()), GROUP)
        for frame in self.frames[cursor:length]:
            fold.add(frame)
        return fold.offsets()

    def play_attempt(self):
        """Recover the offsets, and publish batches until one breaks off."""
        chance, marks = self.chance, self.marks
        if chance.random() < 0.5 or not self.writer[1]:
            self.writer = chance.randint(1, 2), self.writer[1] + 1
        self.store(*self.stored[-1][1:])
        offsets, cursor = self.fold(len(self.frames)), len(self.frames)
        noted = [self.stored[-1][1:], (cursor, marks.Summary(self.writer, offsets))]
        if chance.random() < 0.15:
            self.ids[chance.choice(TOPICS)] += "+"
        while chance.random() < 0.8:
            mark, origins = self.batch(offsets)
            self.append(FrameKind.MESSAGE, mark.encode(), *self.writer)
            for origin in origins:
                self.disturb(noted, offsets)
                if chance.random() < 0.08:
                    return
                self.origins[len(self.frames)] = origin
                self.append(FrameKind.MESSAGE, b"", *self.writer, schema=SCHEMA)
            offsets = marks.apply_mark(offsets, mark, len(origins))
            cursor = chance.randint(cursor, len(self.frames))
            noted.append((cursor, marks.Summary(self.writer, offsets)))

    def batch(self, offsets):
        known = {name: one.next for name, one in offsets.items() if one.id == self.ids[name]}
        ahead = defaultdict(int, {(name, p): at for name in known for p, at in enumerate(known[name])})
        runs, origins = [], []
        for _ in range(self.chance.randint(1, 3)):
            topic, partition = self.chance.randrange(len(TOPICS)), self.chance.randrange(PARTITIONS)
            name = TOPICS[topic]
            begin, place = ahead[name, partition], (name, self.ids[name], partition)
            end = ahead[name, partition] = begin + self.chance.randint(0, 4)
            taken = [offset for offset in self.records[place] if begin <= offset < end]
            runs.append(self.marks.Run(topic, partition, taken, end))
            origins += [(place, offset) for offset in taken]
        return self.marks.Mark(list(self.ids.items()), runs), origins

    def disturb(self, noted, offsets):
        roll = self.chance.random()
        if roll < 0.15:
            # A request that was delayed may overtake a newer one.
            self.store(*self.chance.choice([noted[-1], *noted]))
        elif roll < 0.25:
            self.store(0, None, group=GROUP + 1)
        elif roll < 0.35:
            self.append(FrameKind.MESSAGE, self.batch(offsets)[0].encode(), 99, self.writer[1])
        elif roll < 0.45:
            self.append(FrameKind.MESSAGE, b"", 99, self.writer[1], schema=SCHEMA)

    def check_every_prefix(self):
        published = defaultdict(list)
        for length in range(len(self.frames) + 1):
            if (origin := self.origins.get(length - 1)) is not None:
                published[origin[0]].append(origin[1])
            offsets = self.fold(length)
            if origin is not None:
                assert origin[0][0] in offsets and offsets[origin[0][0]].id == origin[0][1]
            for name, topic in offsets.items():
                for partition, end in enumerate([*topic.next, *[0] * PARTITIONS][:PARTITIONS]):
                    place = name, topic.id, partition
                    assert published[place] == [offset for offset in self.records[place] if offset < end]


def play(marks, seed):
    history = History(marks, seed)
    for _ in range(6):
        history.play_attempt()
    history.check_every_prefix()
    return len(history.origins)


@pytest.mark.parametrize("seeds", [SEEDS, pytest.param(20_000, marks=pytest.mark.soak)])
def test_a_restore_to_any_position_neither_loses_nor_doubles_a_command(seeds):
    assert sum(play(_marks, seed) for seed in range(seeds)) > 10 * seeds


@pytest.mark.parametrize("fault", MUTATIONS)
def test_the_histories_find_a_planted_fault(fault, monkeypatch):
    right, wrong = MUTATIONS[fault]
    source, mutant = inspect.getsource(_marks), types.ModuleType("mutant")
    assert source.count(right) == 1
    monkeypatch.setitem(sys.modules, "mutant", mutant)
    exec(source.replace(right, wrong), vars(mutant))  # noqa: S102
    with pytest.raises(AssertionError):
        sum(play(mutant, seed) for seed in range(SEEDS))
