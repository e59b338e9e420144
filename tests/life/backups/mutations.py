"""Faults that backups once had, planted again in the way of `life.mutations`. The histories must find each one."""

from functools import partial

from life import mutations
from life.backups.search import play
from life.backups.steps import plan
from life.mutations import SEEDS

__all__ = ["MUTATIONS", "SEEDS", "hunt", "planted"]

_BACKUP, _ARCHIVING = "sequencer.backup", "sequencer.archiving"
_STATE_AT = f"{_BACKUP}._restorable:StoredCluster.state_at"
_WHOLLY_STORED = "sequencer_operator.plan.cluster.backup:is_wholly_stored"
_ANCHOR = "sequencer.hosting.snapshots:SnapshotHead.anchor"
_LOOK = f"{_ARCHIVING}._replacement_watch:ReplacementWatch.look"
_SECONDARY = f"{_BACKUP}._secondary:WatchedStore"
_READER = "sequencer.service._log_reader:LogReader"


def _mutation(hint, *edits):
    return mutations.Mutation(hint, "", tuple(mutations.Edit(*one) for one in edits))


MUTATIONS = {
    # A restore gives less than it says.
    "restore-stops-at-a-gap": _mutation(
        -1,
        (_STATE_AT, "state.position < limit:", "state.position < limit and point.position is not None:"),
        (_STATE_AT, "if state.position == 0:", "if False:"),
    ),
    "lost-link-is-not-missed": _mutation(
        9, (f"{_BACKUP}._exports:export_problem", "if parent is None:", "if True:")
    ),
    "time-before-the-log-restores-nothing": _mutation(
        -2, (_STATE_AT, "if state.position == 0:", "if False:")
    ),
    "later-snapshot-of-an-ancestor-is-loaded": _mutation(
        -15,
        (
            f"{_BACKUP}._origin:line_of",
            "origin.position if end is None else min(end, origin.position)",
            "origin.position",
        ),
    ),
    "two-restores-get-the-same-positions": _mutation(
        -8,
        (f"{_BACKUP}._family:Family.next_start", "", "return CoreState.restored_start(end)"),
        (f"{_BACKUP}._family:Family.reserve", "", "return start"),
    ),
    "publishers-are-not-told": _mutation(
        -20, (f"{_BACKUP}._restore_steps:Restore.decide", "ancestor=self.source", "ancestor=None")
    ),
    # A replacement is no fence.
    "replacement-does-not-wait": _mutation(
        -9, (f"{_BACKUP}._replacement:is_closed_for_good", "", "return True")
    ),
    "first-store-hides-the-replacement": _mutation(
        -10,
        (_LOOK, "", "replacement_of(next(iter(self._answers)), self._cluster)"),
    ),
    "record-of-a-skipped-store-counts-once": _mutation(
        -43, (_LOOK, "Replacement(by, opened_at)", "Replacement(by, 0)")
    ),
    "unfinished-replacement-blocks-the-next": _mutation(
        15, (f"{_BACKUP}._replacement:_take_over", "next_of(holder)", "None")
    ),
    "reopened-cluster-closes-again": _mutation(
        -12, (f"{_BACKUP}._replacement:forget_replacement", "", "return")
    ),
    # A site returns.
    "returning-store-misses-the-replacement": _mutation(
        -37, (f"{_BACKUP}._replacement:finished_replacement", "", "return None")
    ),
    "returning-store-misses-the-origin": _mutation(-37, (f"{_BACKUP}._returning:_copy_origin", "", "return")),
    "returning-store-misses-the-old-log": _mutation(
        -36, (f"{_BACKUP}._returning:_copy_ancestor", "", "return")
    ),
    "replica-needs-the-lost-store": _mutation(
        -37, ("sequencer.service._wayfinder:Wayfinder._recover", "== 1:", "> 0:")
    ),
    "open-cluster-has-lost-no-more": _mutation(
        -37, ("sequencer.replay._lost_log:LostLog._is_closed", "", "return True")
    ),
    # The archiver loses log, or stops.
    "stores-share-one-hold": _mutation(-4, (f"{_ARCHIVING}._mender:Mender.name", "", "return 's3://all'")),
    "release-frees-nothing": _mutation(
        -17, ("sequencer._records._bodies:store_body", "", "record = 'store_added'")
    ),
    "commit-stands-still-in-an-outage": _mutation(
        -5,
        (f"{_ARCHIVING}.monitoring:BackupMonitor.status", "0 if newest is None else newest.position", "0"),
    ),
    "damaged-part-ends-the-copy": _mutation(
        -13,
        (f"{_ARCHIVING}._state_search:StateSearch._computed", "_LOG.error(", "raise; _LOG.error("),
    ),
    "two-histories-share-a-folder": _mutation(
        -14,
        (
            f"{_ARCHIVING}._archiver:Archiver._leave_lost_log",
            "",
            "self._subscription.forget()\nself._ended = None\n"
            "self.position = self._nodes.commit()\nself._unstored = Unstored(self.position, self._delay_s)\nreturn",
        ),
    ),
    "busy-copy-never-finds-a-state": _mutation(
        -19,
        (f"{_ARCHIVING}._state_search:StateSearch._store_offer", "", "return False"),
    ),
    "parts-are-never-merged": _mutation(-7, (f"{_BACKUP}._merging:Merger.merge", "", "return False")),
    "restored-cluster-keeps-merged-parts": _mutation(
        -23, (f"{_BACKUP}._merging:Merger.sweep", "if count == 1:", "if False:")
    ),
    # A state of lost log goes on.
    "stored-snapshot-of-lost-log-is-loaded": _mutation(-100, (_ANCHOR, "", "return None")),
    "own-snapshot-of-lost-log-is-loaded": _mutation(-27, (_ANCHOR, "", "return None")),
    "replica-runs-on-in-another-log": _mutation(
        -28, ("sequencer.client.continuity:ContinuousSubscription._on_disconnected", "", "return")
    ),
    # A replica does not come back.
    "archive-is-opened-at-position-0": _mutation(
        -3,
        (f"{_READER}.find_beginning", "bridge(start, Position(registered_at))", "bridge(start, Position(0))"),
    ),
    "new-service-reads-the-whole-archive": _mutation(
        -18,
        (
            f"{_READER}.bridge",
            "if has_state:",
            "if has_state or self._settings.stores:",
        ),
    ),
    "replica-waits-before-each-part": _mutation(
        -6,
        (
            f"{_READER}.read_stored",
            "",
            "import sequencer.environment as world; world.SYSTEM.clock.sleep(0.1)",
        ),
    ),
    "gateway-and-service-share-snapshots": _mutation(
        -22, (f"{_BACKUP}._snapshots:_is_gateway", "", "return False")
    ),
    # A check misses the fault.
    "damaged-log-stays-needed": _mutation(
        -34,
        (
            f"{_ARCHIVING}._restore_check:RestoreCheck._survey_and_choose_pause",
            "not window.obstacle and",
            "False and",
        ),
    ),
    "disks-are-wiped-before-the-stores-have-the-log": _mutation(
        -29,
        (_WHOLLY_STORED, "", "return facts.backup is not None and facts.backup.is_restorable"),
    ),
    "open-cluster-is-wiped": _mutation(-33, (_WHOLLY_STORED, "", "return _has_caught_up(facts)")),
    "backup-with-a-hole-is-ready": _mutation(
        -30,
        (f"{_BACKUP}._restorable:StoredCluster.obstacle", "", "return ''"),
        (
            f"{_ARCHIVING}._restore_check:RestoreCheck.verdict",
            "",
            "return CheckResult('', self._result.began_at)",
        ),
    ),
    "damaged-origin-is-believed": _mutation(
        -31, (f"{_BACKUP}._origin:create_origin", "encode_manifest(origin)", "msgspec.json.encode(origin)")
    ),
    "damaged-record-keeps-a-cluster-closed": _mutation(
        -32, (f"{_BACKUP}._replacement:holder_of", "return UNKNOWN_HOLDER", "raise")
    ),
    "verify-reads-only-snapshots": _mutation(
        -16,
        (f"{_BACKUP}._keys:needed_keys", "", "return []"),
        (
            f"{_BACKUP}._verification:verify_log",
            "",
            "return LogCheck(cluster=archive.cluster, store=str(archive.store.location), error=None, warning=None)",
        ),
    ),
    "replica-without-a-key-stores-plain-text": _mutation(
        -24, ("sequencer.object_store._key_notes:KeyNotes.admit", "", "return")
    ),
    "damaged-manifest-cannot-be-deleted": _mutation(
        -21,
        (
            f"{_BACKUP}._snapshots:SnapshotStore.delete_at",
            "self._delete(",
            "self._read(position, version); self._delete(",
        ),
    ),
    "secondary-closes-its-primary": _mutation(
        -39,
        (
            f"{_SECONDARY}._check",
            "check_replacement(store",
            "__import__('sequencer.backup._replacement').backup._replacement.replace_cluster(store",
        ),
    ),
    "secondary-keeps-its-last-result": _mutation(
        -41,
        (f"{_SECONDARY}.turn", "replace(self._found, obstacle=problem_of(error).render())", "self._found"),
    ),
    "secondary-trusts-listings": _mutation(-42, (f"{_SECONDARY}._check_whole", "", "return state")),
}

planted = partial(mutations.planted, mutations=MUTATIONS)
hunt = partial(mutations.hunt, mutations=MUTATIONS, plan=plan, play=play)
