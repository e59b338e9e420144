"""Lets a secondary site replace its primary.

Invariant: a switchover asks the primary to close only if a majority of the members here wait, each store can be
restored, and each service has a replica that has proved its code. A version or a build may still slip in before the
primary has closed. The switchover then goes on, because the other services would wait too, and fails at its end. A
failover only warns.
"""

from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from typing import Final

from msgspec.structs import replace

from sequencer._problems import Problem, Step, problem_of
from sequencer.admin._secondary import Secondary, code_warnings, require_ready
from sequencer.backup import Origin, StoredCluster, restore_cluster
from sequencer.backup._restore_steps import existing_origin, last_state
from sequencer.backup._secondary import active_services
from sequencer.errors import FailedError, SequencerError, TimedOutError
from sequencer.object_store import ObjectStore
from sequencer.types import service_id

_LOOK_EVERY_S: Final = 0.5


def replace_primary(
    secondary: Secondary,
    stores: Sequence[ObjectStore],
    *,
    is_planned: bool,
    skipped: Collection[str] = (),
    wait_s: float,
    on_waiting: Callable[[str], None],
    on_warning: Callable[[str], None],
) -> Origin:
    """Close the primary, and create the origin with which the waiting members begin. It can be repeated.

    Args:
        is_planned: Whether the secondary must be ready, and the primary must close. Otherwise a person vouches that the
            primary is dead.
        on_warning: Called with a sentence about code that takes over, and may not be the primary's.

    Raises:
        FailedError: The secondary is not ready, and nothing has changed; or it has taken over, and lacks some code.
        SequencerError: As for `restore_cluster`.
    """
    is_first = is_planned and not secondary.has_begun
    # The reports, or else the restore, explain a store that fails.
    with suppress(SequencerError):
        is_first = is_first and existing_origin(stores, secondary.cluster) is None
    if is_first:
        require_ready(secondary)
    for warning in code_warnings(secondary):
        on_warning(warning)
    try:
        origin = restore_cluster(
            stores,
            cluster=secondary.cluster,
            source=secondary.primary,
            is_replacement=True,
            ignored=secondary.ignored,
            skipped=skipped,
            assume_dead=not is_planned,
            wait_s=wait_s,
            on_checked=lambda: _require_current(secondary, stores, wait_s) if is_first else None,
            on_waiting=on_waiting,
        ).origin
    except TimedOutError as error:
        if (problem := problem_of(error)).code != "restore_unfinished":
            raise
        steps = (
            problem.steps[0],
            Step("If it is dead", "secondary failover"),
            *problem.steps[2:],
            Step("After that, the secondary needs a new UUID."),
        )
        raise replace(problem, steps=steps).error(TimedOutError, retry_after_s=1.0) from error
    if not is_planned:
        # The site has taken over, whatever a store answers now.
        with suppress(SequencerError):
            if unproved := _unproved(secondary, stores):
                on_warning(unproved)
    elif unproved := _unproved(secondary, stores):
        text = f"Cluster {secondary.cluster} is the primary now, but a release has overtaken the check. {unproved}"
        step = Step("Start replicas with that code here; until then the service does not answer.")
        raise Problem("taken_over_without_code", text, {"obstacles": [unproved]}, (step,)).error(FailedError)
    return origin


def _require_current(secondary: Secondary, stores: Sequence[ObjectStore], wait_s: float) -> None:
    """Refuse if the stores show that the primary is no longer as the reports describe it."""
    clock = stores[0].environment.clock
    end_s = clock.monotonic() + wait_s
    # A snapshot or an export often arrives a moment before its log.
    while (why := StoredCluster(stores, secondary.primary).missing_end()) and clock.monotonic() < end_s:
        clock.sleep(_LOOK_EVERY_S)
    if why := why or _unproved(secondary, stores):
        require_ready(replace(secondary, is_ready=False, obstacles=(why,)))


def _unproved(secondary: Secondary, stores: Sequence[ObjectStore]) -> str:
    """Return a sentence for each service whose code at the end of the stored log is not the judged one."""
    state, said = last_state(stores, secondary.primary), []
    builds = {(one.name, one.version): one.build for one in secondary.services}
    for one in active_services(state):
        if one.name in secondary.ignored:
            continue
        if (build := builds.get((one.name, one.version))) is None:
            said.append(f"Service {one.name} runs version {one.version}, which no replica here has proved.")
        elif build and int(build, 16) != state.active_build(service_id(one.name)):
            said.append(f"Service {one.name} no longer runs build {build}, which the replica here has.")
    return " ".join(said)
