"""Protects the past of a service from a version that computes its state from the start of the log.

Such a version applies its own rules to all messages. That is its purpose for the epochs of the active version, where
each changed answer counts as a difference. Other versions may have had other rules on purpose.

Invariant: no rule is applied to an epoch of another version unless the caller has named that epoch. An epoch that the
history no longer shows counts as one of another version.
"""

from collections.abc import Iterator, Sequence
from itertools import groupby

from sequencer._problems import Step
from sequencer.canary._report import Unmet
from sequencer.node.service_view import ServiceView
from sequencer.verdict.service_facts import begun_switches


def epochs_of_other_versions(view: ServiceView, version: int) -> list[int]:
    """Return the epochs that neither the active version nor this one has answered, oldest first."""
    begun = [one for one in begun_switches(view) if one.epoch <= view.epoch]
    unused = {one.epoch for one in view.history} - {one.epoch for one in begun}
    first = begun[0].epoch if begun else view.epoch + 1
    earlier = [epoch for epoch in range(1, first) if epoch not in unused]
    versions = dict.fromkeys(earlier, 0) | {one.epoch: one.version for one in begun}
    if earlier:
        versions[earlier[-1]] = begun[0].continues if begun else view.version
    return [epoch for epoch, one in versions.items() if one not in (view.version, version)]


def consent_for(epochs: Sequence[int]) -> str:
    """Return the name by which a caller accepts new rules for exactly these epochs, such as `epochs:1-3,5`."""
    runs = ([epoch for _, epoch in run] for _, run in groupby(enumerate(epochs), lambda one: one[1] - one[0]))
    return "epochs:" + ",".join(f"{run[0]}-{run[-1]}" if len(run) > 1 else str(run[0]) for run in runs)


def judge_past(view: ServiceView, version: int, accepted: Sequence[str]) -> Iterator[Unmet]:
    """Yield the obstacle for a version with a state of its own, unless the caller has named the epochs."""
    if (
        not (epochs := epochs_of_other_versions(view, version))
        or (consent := consent_for(epochs)) in accepted
    ):
        return
    text = (
        f"version {version} applies its rules to all past messages, also in the epochs of other versions than "
        f"{view.version} ({consent}), so it may change bookings that were right"
    )
    steps = (
        Step("Prefer a version that continues the present state, and correct that state with messages."),
        Step(
            f"If the new rules are right for those epochs too, pass --accept {consent}; {{command}} lists them.",
            "service history",
            (view.name,),
        ),
    )
    yield Unmet("would_rewrite_past", text, {"epochs": epochs, "consent": consent}, steps, is_lasting=True)
