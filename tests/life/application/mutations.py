"""Faults by which an application once lost cents, planted again. `life.mutations` describes the method.

The engine and the client are in Rust, and have no switches for faults. Their faults are planted in the Python code
that calls them.
"""

from functools import partial

from life import mutations
from life.application.search import play
from life.application.steps import plan
from life.mutations import _mutation

SEEDS = mutations.SEEDS

_MACHINE, _SERVICE = "sequencer.state_machine", "sequencer.service"
_CONTEXT, _CALLS = f"{_MACHINE}._running_context:RunningContext", "sequencer.client._calls"

MUTATIONS = {
    # Messages.
    "unhandled-input-is-dropped-silently": _mutation(
        5, "garbage|skip", (f"{_SERVICE}._host:Host.begin", "not self.kernel.knows_strict", "True")
    ),
    "invalid-output-is-committed": _mutation(
        7, "rare|long", (f"{_CONTEXT}._learn", "Decoder(struct).decode", "len")
    ),
    "unread-output-is-passed": _mutation(
        14,
        "release (field|narrower)",
        (f"{_MACHINE}._runner:Runner.wants_notice", "", "return True"),
        ("sequencer.catalogue.contract:conflicts", "", "return []"),
    ),
    # Timers.
    "timers-of-a-frame-share-their-ids": _mutation(
        51,
        "crowd",
        (
            f"{_CONTEXT}.new_id",
            "if made is None:",
            "seen = globals().setdefault('_seen', {}).setdefault(self, [])\n"
            "    seen.append(self.position)\n"
            "    if seen[-1025:-1024] == [self.position]:",
        ),
    ),
    "far-timer-halts": _mutation(43, "far", (f"{_CONTEXT}.schedule", "min(at, _NEVER_NS)", "at")),
    "skip-names-no-timer": _mutation(
        15,
        "rare later.*rare later",
        ("sequencer.admin._service:Service.skip", "sequence=timer or 0", "sequence=0"),
    ),
    # Snapshots.
    "renamed-attribute-is-dropped": _mutation(
        20,
        r"attribute\+forgotten",
        (f"{_MACHINE}._loading:load_state", "_load(running, body)", "[*_load(running, body)][:0]"),
    ),
    "unsaved-snapshot-is-a-success": _mutation(
        1, "fill_disk", ("sequencer.admin._service_snapshot:_await_saves", "", "return snapshot")
    ),
    "full-disk-ends-the-replica": _mutation(
        1,
        "fill_disk",
        (
            f"{_SERVICE}._saving._snapshot_writer:SnapshotWriter._finish_writing",
            "(StorageError, MemoryError)",
            "MemoryError",
        ),
    ),
    # Tables.
    "conversion-ahead-misses-a-removal": _mutation(
        20,
        "attribute",
        (
            f"{_MACHINE}._table_conversion:read_ahead",
            "known.rows.apply(part.rows)",
            "known.rows.apply(target.fill(_entries(part, target.rows, target.shape, None)))",
        ),
    ),
    # In a round, the canary itself would notice it.
    "row-is-migrated-twice-at-the-switch": _mutation(
        82,
        "attribute",
        (
            f"{_SERVICE}._switching._held_tables:HeldTables._load",
            "if is_head:",
            f"from {_MACHINE}._table_conversion import _migrated\n"
            "    for it in (one.table.reading for one in loaded.tables if not is_round):\n"
            "        if it and it.via:\n"
            "            it.rows.apply(_migrated(it.target.keep(it.target.make(it.rows)), it.via, []).rows)\n"
            "    if is_head:",
        ),
    ),
    "link-is-applied-to-the-wrong-tables": _mutation(
        20,
        "attribute",
        ("sequencer.hosting.exports:LoggedExport.unpack", "tables = known[1]", "pass"),
        (f"{_MACHINE}._links:load_export", "table.summary != one.whole", "False"),
    ),
    # Ways out.
    "divergence-needs-the-whole-past": _mutation(
        233,
        "rule",
        ("sequencer.admin._service_health:_describe_divergence", "[*remedies, again]", "[again]"),
    ),
    # Calls.
    "only-the-last-calls-survive-a-reconnect": _mutation(
        19,
        "burst",
        (
            "sequencer.client._session_state:SessionState._on_disconnected",
            "",
            "for one in [*self.calls.waiting][:-16]: self.calls.on_ended(one, None, 'position_unknown', None)",
        ),
    ),
    "call-ignores-its-notice": _mutation(57, "skip|rare", (f"{_CALLS}:Route.read_notice", "", "return None")),
}

planted = partial(mutations.planted, mutations=MUTATIONS)
hunt = partial(mutations.hunt, mutations=MUTATIONS, plan=plan, play=play)
