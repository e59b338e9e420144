"""Faults of the host of readers, planted in the way of `life.mutations`. The histories must find each one."""

from functools import partial

from life import mutations
from life.readers.history import plan
from life.readers.search import play

SEEDS = mutations.SEEDS

_DELIVERER = "sequencer.reading._delivering:Deliverer"
_RESUME = "sequencer.reading._resume"
_TURN = "sequencer.reading._turn:Turn"
_FLIGHT = "sequencer.reading._calling_out:_Flight"
_CALLS = "sequencer.reader.dispatch:Pass"


def _mutation(hint, needs, *edits):
    return mutations.Mutation(hint, needs, tuple(mutations.Edit(*one) for one in edits))


MUTATIONS = {
    # The target fences.
    "stale-instance-claims": _mutation(
        18,
        "pause_in_request",
        (f"{_DELIVERER}._claim", "await turn.confirm()\n    cluster", "cluster"),
        (f"{_RESUME}:resume", "stored.token > token or stored.position > facts.end", "False"),
        (f"{_TURN}.keep", "await self.confirm()", "await asyncio.sleep(1); await self.confirm()"),
    ),
    "unclear-commit-is-repeated": _mutation(
        1,
        "lost_answers",
        (
            f"{_DELIVERER}._deliver",
            "except StopReading:",
            "except ConnectionResetError:\n"
            "            await sink.commit(sink.effects, await sink.read_checkpoint(), new)\n"
            "        except StopReading:",
        ),
    ),
    "effects-of-a-failed-batch-stay": _mutation(
        1,
        "poison",
        (f"{_DELIVERER}._call_handlers", "sink.effects = []", "sink.effects = getattr(sink, 'effects', [])"),
    ),
    # The cursor.
    "cursor-moves-before-the-effect": _mutation(
        5,
        "outage",
        (
            f"{_DELIVERER}._deliver",
            "",
            "turn.advance(anchor[1], self.dispatcher.pass_from(checkpoint).after(anchor).to_text().encode())",
        ),
    ),
    "cursor-stays-at-the-last-message": _mutation(
        1, "", (f"{_DELIVERER}._drain", "if not is_due or", "if True or")
    ),
    "checkpoint-passes-waiting-messages": _mutation(
        1, "pay", (f"{_DELIVERER}._drain", "inputs[-1][:3]", "backlog.inputs[-1][:3]")
    ),
    # Restores and rebuilds.
    "sink-ahead-goes-on": _mutation(
        4,
        "restore",
        (f"{_RESUME}:_check_effects", "", "return"),
        (f"{_RESUME}:resume", "anchor=stored.last", "anchor=None"),
        (f"{_RESUME}:_over_gaps", "anchor=checkpoint.last", "anchor=None"),
    ),
    "idle-sink-counts-as-ahead": _mutation(
        14, "restore", (f"{_RESUME}:_check_effects", "stored.last[1] > shared", "stored.position > shared")
    ),
    "another-restore-counts-as-an-ancestor": _mutation(
        173, "restore", (f"{_RESUME}:_shared_end", "(*one, *other)", "other")
    ),
    "rebuild-is-done-twice": _mutation(11, "rebuild", (f"{_RESUME}:_includes_rewind", "", "return False")),
    "old-cluster-repeats-a-rebuild": _mutation(
        65,
        "rebuild.*restore",
        (
            f"{_RESUME}:resume",
            "_includes_rewind(stored, facts)",
            "(stored.cluster == cluster and _includes_rewind(stored, facts))",
        ),
    ),
    "rebuild-is-missed": _mutation(14, "rebuild", (f"{_RESUME}:_includes_rewind", "", "return True")),
    "lost-target-goes-on-at-the-cursor": _mutation(
        22,
        "lose_target",
        (f"{_RESUME}:resume", "Checkpoint.from_text(facts.data).since if facts.data else cursor", "cursor"),
    ),
    # Poisoned messages.
    "outage-counts-as-poison": _mutation(
        20, "outage", ("sequencer.reading._remedies:is_outage", "", "return False")
    ),
    "first-of-the-batch-is-blamed": _mutation(
        3, "poison", (f"{_DELIVERER}._blame", "len(suspects) > 1", "False")
    ),
    "undecodable-message-is-skipped": _mutation(
        11, "poison", (f"{_CALLS}.calls", "at not in skips", "at not in skips and item[-1] != b'\\xc1'")
    ),
    # Results.
    "cursor-passes-an-open-call": _mutation(
        8, "hang", (f"{_FLIGHT}.result_of", "await self._requests[item[AT]]", "")
    ),
    "timeout-gives-no-result": _mutation(
        8, "hang", (f"{_FLIGHT}._settle", "await self._publish(call.unknown_for(request), delivery)", "")
    ),
    "deadline-counts-from-the-delivery": _mutation(
        8, "", (f"{_FLIGHT}._left_s", "", "return call.deadline_ns / 1e9")
    ),
    "refused-result-is-dropped": _mutation(
        15, "full_log", (f"{_FLIGHT}._publish", "problem, wait_s =", "return; problem, wait_s =")
    ),
    "calls-have-no-limit": _mutation(8, "hang", (f"{_FLIGHT}._settle", "await self._places.acquire()", "")),
    # Keys.
    "outputs-of-one-cause-share-a-key": _mutation(1, "pay", (f"{_CALLS}.calls", "sequence if", "1 if")),
    "key-is-the-position": _mutation(4, "restore", (f"{_CALLS}.calls", "kind == _OUTPUT", "False")),
    "key-lacks-the-cause": _mutation(
        4, "restore", (f"{_CALLS}.calls", "source, cause, schema_id", "source, 0, schema_id")
    ),
    "key-depends-on-the-start": _mutation(
        109,
        "restore",
        (f"{_CALLS}.calls", "kind == _OUTPUT", "kind == _OUTPUT and cause >= self._checkpoint.since"),
    ),
}

planted = partial(mutations.planted, mutations=MUTATIONS)
hunt = partial(mutations.hunt, mutations=MUTATIONS, plan=plan, play=play)
