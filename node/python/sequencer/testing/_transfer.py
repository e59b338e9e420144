"""Passes the state of a service to another version as a cluster does: through an export, without the old code."""

import warnings
from collections.abc import Sequence

from sequencer._records._rules import Rules
from sequencer.state_machine import HandoverError, Input, Kernel, StateMachine
from sequencer.state_machine._conversion import declares_shapes
from sequencer.state_machine._post_init import REWRITTEN
from sequencer.state_machine.exports import Continued
from sequencer.state_machine.inputs import AT
from sequencer.state_machine.state_differences import state_differences
from sequencer.testing._replicas import CAUSES, ReplayMismatchError, Replicas
from sequencer.testing._zones import running_as


def transfer(
    old: Replicas,
    machines: Sequence[type[StateMachine]],
    inputs: Sequence[Input],
    skips: frozenset[int],
    *,
    version: int,
    epoch: int,
) -> tuple[Replicas, list[str]]:
    """Create replicas that continue the state of others in a new epoch. The old replicas do not change.

    Args:
        inputs: The whole log. If the old replicas have stopped at an input, the new ones begin in front of it.

    Returns:
        The new replicas, and what the conversion has lost.

    Raises:
        HandoverError: The version cannot continue the state, or a `__post_init__` of it would change saved values.
        ReplayMismatchError: The replicas have converted the state differently.
    """
    source = old.kernels[0]
    if source.stopped is not None:
        position, source = source.position, old.make_kernel(0, old.snapshot, skips)
        source.apply([item for item in inputs if source.position <= item[AT] < position], position)
    new = Replicas(
        machines,
        service=old.service,
        version=version,
        count=0,
        bad_input=old.bad_input,
        previous={},
        name=old.name,
    )

    def convert(*, has_old_code: bool) -> list[Continued[Kernel]]:
        export = source.export(version, former=machines if has_old_code else ())
        former = [type(machine) for machine in source.machines] if has_old_code else []
        found = []
        for replica in range(len(old.kernels)):
            with running_as(replica):
                options = new.options(replica, skips)
                found.append(Kernel.continue_from(export, machines, epoch=epoch, former=former, **options))
        return found

    try:
        continued = convert(has_old_code=False)
    except HandoverError as error:
        if all(map(declares_shapes, machines if version > source.acting.version else old.machines)):
            raise
        continued = convert(has_old_code=True)
        warnings.warn(f"on a cluster, this switch works only with --previous: {error}", stacklevel=4)
    first = continued[0]
    if changed := [one.removesuffix(REWRITTEN) for one in first.lost if one.endswith(REWRITTEN)]:
        raise HandoverError(
            f"version {version} would change {', '.join(changed)}, because `__post_init__` runs on each saved record; "
            "change values in handlers, or in a method that is marked with `@migrates`",
            position=source.position,
        )
    for other in continued[1:]:
        if other.digest != first.digest:
            found = "; ".join(state_differences(other.kernel.state_parts(), first.kernel.state_parts()))
            raise ReplayMismatchError(
                f"the replicas of version {version} converted the same state differently: {found}; {CAUSES}",
                position=source.position,
            )
    for one in continued:
        one.kernel.expect_rules(epoch, Rules.EXACT)
    new.begin_with([one.kernel for one in continued])
    return new, first.lost
