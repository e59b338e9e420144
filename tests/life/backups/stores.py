"""A store of a history: the simulated bucket, and what has happened to it."""

from collections import Counter

from life.backups.family import parts_among
from life.story import require
from support.fakes.faulty_store import FaultyStore

_PLAIN = (b"m" * 20, b"balances")
"""Texts in each receipt, and in each snapshot of the bank."""


class Store(FaultyStore):
    """Notes each change, and lets a step kill a process at one of its requests.

    Attributes:
        ever: Each part of a log that it has ever had.
        deleted: Parts that the product has deleted since the last check, with the time and the parts that were left.
        damaged: Names of the objects that a step has damaged, and that were not written again since.
        harmed: Names of all objects that a step has damaged or removed.
        harmed_s: Time at which a step has last damaged or removed an object; None if none has.
        is_sealed: Whether a process with a key has written to it.
    """

    def __init__(self, ground, url):
        setting, self._system = ground.setting, ground.system
        super().__init__(self._system, self._system.dice.getrandbits(32))
        self.url, self._system.stores[url] = url, self
        self.page_names, self.forbids_deletion = setting.page_names, setting.is_locked
        self.latency_s = setting.latency_s
        self.ever, self.deleted, self.damaged, self.harmed_s = set(), [], set(), None
        self.harmed, self.is_sealed, self.after_change = set(), False, self._note

    def __str__(self):
        return self.url

    @property
    def is_sound(self):
        """Whether it answers every request."""
        return not (self.is_down or self.failing or self.unanswered)

    @property
    def parts(self):
        """The parts of logs that it lists."""
        return parts_among(self.objects)

    @property
    def cuts(self):
        """What has given up points on purpose: the notes of retention, and lost parts that a branch has now."""
        parts = set(self.parts)
        moved = (
            one
            for one in self.ever - parts
            if any(it.end == one.end and it.folder != one.folder for it in parts)
        )
        return frozenset((*(name for name in self.objects if "/upkeep/cuts/" in name), *moved))

    @property
    def has_damage(self):
        """Whether it lists an object with wrong content."""
        return any(name in self.objects for name in self.damaged)

    def harm(self, names, *, removes):
        """Remove objects, or flip a bit in each."""
        self.harmed_s = self._system.time()
        self.harmed.update(names)
        self.lose(names) if removes else self.damaged.update(names)
        for name in () if removes else names:
            self.damage(name)

    def check_deletions(self, logs, window_s):
        """Check that each deleted part was damaged, or merged, or moved, or older than the recovery window."""
        for part, deleted_s, left in self.deleted:
            # Behind a lost tail, several logs have the part.
            having = [one for one in logs if one.has(part)]
            if None not in (missing := [one.missing(left, part.first, part.end) for one in having]):
                log, position = having[0], missing[0]
                age_s = deleted_s - log.frames[log.count_before(part.end) - 1].timestamp_ns / 1e9
                text = f"the only copy of the log from {position} to {part.end} in {self} was deleted"
                require(window_s and age_s >= window_s, "stored log stays", f"{text}, {age_s:.0f} s old")
        self.deleted.clear()

    def _note(self, kind, names):
        process = self._system.process
        process.changes = [*getattr(process, "changes", ()), *(f"{self}/{name}" for name in names)]
        if kind == "put":
            self.ever.update(parts_among(names))
            is_plain = self.is_sealed and any(text in self.objects[names[0]][0] for text in _PLAIN)
            require(not is_plain, "secrets stay secret", f"{process.name} stores {names[0]} in plain text")
            self.is_sealed |= bool(process.keys)
        elif gone := parts_among(set(names) - self.damaged):
            left = self.parts
            self.deleted += [(part, self._system.time(), left) for part in gone if part in self.ever]
        self.damaged.difference_update(names)
        self._count(process, "change")

    def _request(self, kind, name):
        if self._system.process is None:
            # The test reads without delay or fault.
            return
        self._system.check_alive()
        self._count(self._system.process, "request")
        super()._request(kind, name)

    def _count(self, process, what):
        """Count a request or a change of a process, and spring its `ambush` behind the chosen number of them."""
        counts = vars(process).setdefault("counts", Counter())
        counts[what] += 1
        if (ambush := getattr(process, "ambush", None)) and ambush[:2] == (what, counts[what]):
            ambush[2]()
