"""Decides where a reader continues, from its stored checkpoint and from the facts in the log.

Invariant: a reader continues only from a checkpoint whose effects all belong to the history that the cluster has now,
and it leaves out no message of that history. In any other case it stops, and never takes "the first position that is
available".
"""

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

import msgspec

from sequencer._problems import Problem, Step
from sequencer.client._facts import ReaderFacts
from sequencer.reader import Checkpoint, Reader, Sink, StopReading


class Resumption(NamedTuple):
    """The first checkpoint of an attempt, and whether the earlier effects must be removed."""

    checkpoint: Checkpoint
    clears: bool


def resume(
    reader: Reader, stored: Checkpoint | None, facts: ReaderFacts, *, cluster: str, token: int, cursor: int
) -> Resumption:
    """Return where the holder of the role continues.

    Args:
        facts: From a lookup that began after `stored` was read, and has confirmed the role. So no later instance of
            this cluster has written the checkpoint.
        cursor: The instance's own cursor, and the start of a reader without a checkpoint.

    Raises:
        StopReading: The checkpoint does not belong to this history, or is missing.
    """
    restores = tuple((one.position, one.start) for one in facts.restores)

    def begin(at: int) -> Checkpoint:
        return Checkpoint(
            cluster=cluster,
            position=at,
            token=token,
            rewind=facts.rewind,
            since=at,
            restores=restores,
            keys_from=0,
        )

    # fault: old-cluster-repeats-a-rebuild/2
    if facts.rewind and not facts.data and (stored is None or not _includes_rewind(stored, facts)):
        return Resumption(_over_gaps(begin(facts.rewind_to), facts), clears=True)
    # The log may not have the newest cursor yet. The record of a stop stores it, and so releases the log before it.
    reached = max(facts.cursor, cursor)
    if stored is None:
        if facts.data and not _can_clear(reader):
            text = f"The target has no checkpoint, although the reader has come to position {reached}."
            anew = f"For a new one, run {{command}}, with --from {reached} to leave out the earlier messages."
            steps = (
                Step("Check that the configuration names the right target."),
                Step(anew, "reader rebuild", (facts.name,)),
            )
            raise Problem("checkpoint_missing", text, {"cursor": reached}, steps).error(StopReading)
        # fault: lost-target-goes-on-at-the-cursor, key-depends-on-the-start/1
        first = Checkpoint.from_text(facts.data).since if facts.data else cursor
        return Resumption(_over_gaps(begin(first), facts), clears=False)

    began = facts.restores[-1].start if facts.restores else 0
    # fault: old-cluster-repeats-a-rebuild/1
    if stored.cluster != cluster and stored.token >= began:
        text = f"The checkpoint in the target belongs to another cluster, {stored.cluster}."
        steps = (
            Step("Give this reader a target or a name of its own."),
            _rebuild("If the other cluster is gone for good,", reader, facts),
        )
        raise Problem("checkpoint_foreign", text, {"cluster": stored.cluster}, steps).error(StopReading)
    # fault: stale-instance-claims/2
    if stored.token > token or stored.position > facts.end:
        raise lost_history(reader, facts, stored.position)
    if facts.data and max(stored.token, stored.rewind) < facts.rewind and not _can_clear(reader):
        raise _left_behind(reader, stored, facts, reached)
    # An effect that an earlier release has begun keeps its key. Each of those lies before the token of this instance.
    keys_from = token if stored.keys_from is None else stored.keys_from
    continued = msgspec.structs.replace(
        stored, cluster=cluster, token=token, rewind=facts.rewind, restores=restores, keys_from=keys_from
    )
    shared = _shared_end(stored.restores, restores)
    if shared is not None and stored.position >= shared:
        # fault: sink-ahead-goes-on/2
        back = msgspec.structs.replace(continued, position=shared, anchor=stored.last)
        continued = _over_gaps(back, facts)
        _check_effects(reader, stored, facts, shared=shared, go_on_at=continued.position)
    return Resumption(continued, clears=False)


def _left_behind(reader: Reader, stored: Checkpoint, facts: ReaderFacts, reached: int) -> StopReading:
    """Return the error for a target that has missed a rebuild. A mirror may have brought it the later effects."""
    text = (
        f"The checkpoint in the target, at position {stored.position}, is older than the last rebuild. Since then the "
        f"reader has come to position {reached}, in another target or in a later state of this one."
    )
    steps = (
        _rebuild("If this target has those effects too, as from a mirror,", reader, facts, reached),
        Step(f"If it lacks them, use --from {stored.position} instead."),
    )
    found = {"cursor": reached, "checkpoint": stored.position}
    return Problem("target_behind", text, found, steps).error(StopReading)


def _shared_end(one: Sequence[tuple[int, int]], other: Sequence[tuple[int, int]]) -> int | None:
    """Return the position up to which two clusters with these restores have the same log; None if they are one.

    A cluster remembers only its newest restores, so the comparison begins behind the newest one that both know.
    """
    common = max((start for _, start in set(one) & set(other)), default=0)
    # fault: another-restore-counts-as-an-ancestor
    return min((end for end, start in (*one, *other) if start > common), default=None)


# fault: sink-ahead-goes-on/1
def _check_effects(
    reader: Reader, stored: Checkpoint, facts: ReaderFacts, *, shared: int, go_on_at: int
) -> None:
    """Check that a target which has followed another log from `shared` on has no effects of that log.

    Raises:
        StopReading: It has such effects, or may have them, since it has begun in that log.
    """
    is_ancestor = all(start <= shared for _, start in stored.restores)
    # fault: idle-sink-counts-as-ahead
    is_ahead = stored.last is not None and stored.last[1] > shared
    repeats = ": a source or a client may publish their commands again, which repeats them with new keys"
    rebuild, found = _rebuild("Then", reader, facts, go_on_at), {"cluster": stored.cluster, "shared": shared}
    if stored.last is not None and is_ahead and is_ancestor:
        text = (
            f"The target is ahead of the restored cluster: it has the effects of a message at position "
            f"{stored.last[0]}, but the backup ended at {shared}."
        )
        check = Step(f"Check the effects of the lost messages{'' if _can_clear(reader) else repeats}.")
        raise Problem("target_ahead", text, found, (check, rebuild)).error(StopReading)
    # A rebuild forgets the last effect, also if the target cannot remove it.
    may_be_ahead = stored.since > shared and not (is_ancestor or _can_clear(reader))
    if is_ahead or may_be_ahead or go_on_at < stored.since:
        again = "" if _can_clear(reader) else ", because some of them may be repeated"
        text = (
            f"The target has followed another restore, cluster {stored.cluster}, whose log differs from this one "
            f"from position {shared} on."
        )
        check = Step(f"Check its effects from there on{again}.")
        raise Problem("other_restore", text, found, (check, rebuild)).error(StopReading)


def with_schemas(
    reader: Reader,
    checkpoint: Checkpoint,
    stored: Checkpoint | None,
    handled: Mapping[int, type],
    facts: ReaderFacts,
) -> Checkpoint:
    """Note in the first checkpoint of an attempt which messages a reader handles.

    Raises:
        StopReading: The reader has lost a handler, so it would pass messages without a word. Or it has gained one, and
            a rebuild would give another result.
    """
    known, can_clear = checkpoint.schemas, _can_clear(reader)
    changes = [
        f"now handles {cls.__qualname__}" for one, cls in handled.items() if can_clear and one not in known
    ]
    changes += [f"no longer handles schema {one}" for one in known if one not in handled]
    if stored is not None and known and changes and stored.token not in facts.skips:
        raise changed_handlers(reader, " and ".join(changes), checkpoint, stored, facts)
    return msgspec.structs.replace(checkpoint, schemas=tuple(sorted(handled)))


def with_target(sink: Sink[Any], checkpoint: Checkpoint, facts: ReaderFacts) -> Checkpoint:
    """Note in the first checkpoint of an attempt whether the configuration names the target.

    Raises:
        StopReading: It no longer does. The default target would move the hold, and so strand the real one.
    """
    if not sink._is_configured and facts.data and Checkpoint.from_text(facts.data).is_configured:
        text = "The configuration has named a database so far, but this instance has none."
        steps = (
            Step("Set `database`, or the variable that it names, and restart the reader."),
            Step("To move to the default file for good, run {command}.", "reader rebuild", (facts.name,)),
        )
        raise Problem("target_unset", text, {}, steps).error(StopReading)
    return msgspec.structs.replace(checkpoint, is_configured=sink._is_configured)


def changed_handlers(
    reader: Reader, change: str, checkpoint: Checkpoint, stored: Checkpoint, facts: ReaderFacts
) -> StopReading:
    """Return the error for code that does not continue what the earlier code has done.

    Its position is the stored token, which names no message, and changes once the reader has gone on. So a skip of it
    accepts one change.
    """
    at = checkpoint.position
    if _can_clear(reader):
        consequence = "its target may differ from what this code makes of the log"
        first = Step("Run {command}, which replaces all its effects,", "reader rebuild", (facts.name,))
        skip = f"or {{command}} to keep them and apply the change only from position {at} on."
    else:
        consequence = "such messages would have no effect"
        first = Step("Deploy code with that handler and stop the instances without it,")
        skip = f"or run {{command}} to leave them out from position {at} on."
    text = f"The reader {change[:500]}, so {consequence}."
    steps = first, Step(skip, "reader skip", (facts.name, str(stored.token)))
    return Problem("handlers_changed", text, {"cursor": at}, steps).error(StopReading, position=stored.token)


def lost_history(reader: Reader, facts: ReaderFacts, position: int) -> StopReading:
    """Return the error for a checkpoint that names frames which the log does not have."""
    text = (
        f"The reader has read up to position {position} of a log that this cluster does not have: the cluster has lost "
        "committed log, or the target belongs to another one."
    )
    steps = Step("Check the target."), _rebuild("Then", reader, facts)
    return Problem("history_lost", text, {"cursor": position}, steps).error(StopReading)


def _rebuild(when: str, reader: Reader, facts: ReaderFacts, go_on_at: int | None = None) -> Step:
    """Return the step for a reader whose checkpoint is useless. `when` begins its sentence."""
    if _can_clear(reader):
        return Step(
            f"{when} run {{command}}, which replaces all its effects.", "reader rebuild", (facts.name,)
        )
    start, aim = ("POSITION", "") if go_on_at is None else (str(go_on_at), " to go on")
    purpose = f"{when} run {{command}}{aim}; the earlier effects stay."
    return Step(purpose, "reader rebuild", (facts.name, "--from", start))


def _can_clear(reader: Reader) -> bool:
    return isinstance(reader, Sink) and reader.can_clear


# fault: rebuild-is-done-twice, rebuild-is-missed
def _includes_rewind(stored: Checkpoint, facts: ReaderFacts) -> bool:
    """Whether the target has obeyed the newest order, although the log does not say so yet, or no longer."""
    began = facts.restores[-1].start if facts.restores else 0
    has_lost_order = facts.rewind < stored.rewind <= stored.token < began
    return stored.rewind == facts.rewind or has_lost_order


def _over_gaps(checkpoint: Checkpoint, facts: ReaderFacts) -> Checkpoint:
    """Move a checkpoint over the positions that a restore has left out. It has read nothing of importance there."""
    for restore in facts.restores:
        if restore.position <= checkpoint.position <= restore.start:
            # fault: sink-ahead-goes-on/3
            checkpoint = msgspec.structs.replace(checkpoint, position=restore.start, anchor=checkpoint.last)
    return checkpoint
