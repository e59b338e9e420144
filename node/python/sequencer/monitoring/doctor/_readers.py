"""Reports the verdicts on readers."""

from collections.abc import Iterator

from sequencer.monitoring.doctor._findings import Finding, Verdict, advised, listed
from sequencer.monitoring.doctor._observations import NO_LEADER_STATUS, NO_STATUS, Observations
from sequencer.performance.values import OK, VerdictKind


def judge_reader_health(seen: Observations) -> Iterator[Finding]:
    """Return the findings of the check `readers`."""
    if seen.status.judge is None:
        yield NO_LEADER_STATUS if seen.nodes else NO_STATUS
        return
    readers = seen.status.readers(seen.options)
    if not readers:
        yield Finding(Verdict.OK, "no_readers", "No reader is registered.")
    if well := [one.name for one in readers if one.state == OK]:
        yield Finding(Verdict.OK, "readers_keep_up", f"These readers keep up: {listed(well)}.")
    for one in readers:
        if (note := one.note) is not None:
            yield advised(Verdict.NOTE, note.code, note.text, note.steps, options=seen.options)
        if (found := one.verdict) is not None:
            mild = Verdict.NOTE if found.kind == VerdictKind.READER_OFF else Verdict.WARNING
            yield Finding(
                Verdict.FAILED if found.is_critical else mild,
                found.kind,
                found.text,
                found.advice,
                steps=found.steps,
            )
        elif one.why_unknown:
            text = f"It is unknown whether reader {one.name} keeps up. {one.why_unknown}"
            advice = "Repeat this check in a few seconds, and then look at the log of the reader."
            yield Finding(Verdict.UNKNOWN, "not_judged", text, advice)
