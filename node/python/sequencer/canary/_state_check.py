"""Compares the state of a new version with an export of the active one, directly and through queries."""

from collections.abc import Iterator, Sequence

from sequencer.canary._expectations import Expectation, first_unexpected
from sequencer.canary._rehearsal import TrialKernel
from sequencer.canary.decoding import Decoding
from sequencer.canary.differences import Mismatch
from sequencer.state_machine.exports import Export, sample_queries


def find_mismatches(
    kernel: TrialKernel,
    export: Export,
    expectations: Sequence[Expectation],
    decoding: Decoding,
    *,
    since: int,
) -> Iterator[Mismatch]:
    """Return the attributes of equal type, and the sampled queries, whose values differ without a declaration.

    Args:
        kernel: The new version, at the position of the export.
        since: Position at which its state was converted.
    """
    declared = {one.name for one in expectations}
    # fault: timer-can-never-be-removed/3
    for name, facts in kernel.attribute_facts().items():
        # fault: timer-can-never-be-removed/1
        active = export.attributes.get(name)
        if active is None or active.type != facts.type or name in declared:
            continue
        # fault: state-is-not-compared
        if active.hash != facts.hash:
            # fault: timer-can-never-be-removed/2
            yield Mismatch(what="state", name=name, position=export.position, since=since)
    # The new version may answer what the active one refuses.
    answered = [one for one in export.queries if one.answer is not None]
    for sample, own in zip(
        answered, sample_queries(kernel.answer, (one.query for one in answered)), strict=True
    ):
        # fault: queries-are-not-compared
        if sample.answer is None or own.answer == sample.answer:
            continue
        query, logged = decoding.read(*sample.query), decoding.read(*sample.answer)
        computed = None if own.answer is None else decoding.read(*own.answer)
        name = query.name or str(query.schema_id)
        if name in declared or (
            computed is not None and first_unexpected(expectations, decoding, [computed], [logged]) is None
        ):
            continue
        yield Mismatch(
            what="query",
            name=name,
            position=export.position,
            since=since,
            query=query,
            computed=computed,
            active=logged,
        )
