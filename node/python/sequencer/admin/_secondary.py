"""Judges a secondary site from the reports of its processes."""

from collections.abc import Callable, Collection, Iterator, Sequence
from typing import Final

import msgspec

from sequencer._native import CoreState
from sequencer._problems import Problem, Step, problem_of
from sequencer._records._secondary_status import ActiveService, ProgramStatus, SecondaryStatus, StoreCheck
from sequencer.admin._admin import Admin
from sequencer.client._blocking_feed import BlockingFeed
from sequencer.errors import (
    ConfigError,
    FailedError,
    RefusedError,
    RejectedError,
    RetryableError,
    SequencerError,
    UnavailableError,
)
from sequencer.types import Position

_PAUSE_S: Final = 0.2
_PAGE_S: Final = 5.0


def members_probe(admin: Admin, primary: str) -> Callable[[float], bool]:
    """Return a function that tells whether a member of the connection's cluster answers within some seconds.

    Raises:
        ConfigError: The connection selects the primary, or a cluster that was never restored. The function raises this.
    """

    def is_restored(wait_s: float) -> bool:
        feed = BlockingFeed(admin.log_client(), admin.resolved().addresses, admin.environment.clock.monotonic)
        try:
            if (end := feed.commit(wait_s)) is None:
                return False
        except RejectedError:
            return True
        except RetryableError:
            return False
        if end < CoreState.restored_start(Position(0)):
            raise ConfigError(
                f"The members run a new, empty cluster, and not one that continues {primary}. Stop them, give them a "
                "new UUID and empty directories, and start them with --secondary-of too.",
                path="secondary-of",
            )
        return True

    def has_members(wait_s: float) -> bool:
        try:
            found = admin.resolved()
        except UnavailableError:
            admin.environment.clock.sleep(min(wait_s, _PAUSE_S))
            return False
        if found.cluster == primary:
            raise ConfigError(
                f"This program is connected to the primary, {primary}. Give it the addresses and the UUID of the "
                "secondary's members.",
                path="secondary-of",
            )
        # A new client tries the addresses at once. An older one pauses longer after each failure.
        client, clock = admin.log_client(), admin.environment.clock
        client.subscribe(None)
        until_s = clock.monotonic() + wait_s
        while (left_s := until_s - clock.monotonic()) > 0:
            for event in client.poll(left_s):
                match event:
                    case ("connected", *_):
                        return is_restored(_PAGE_S)
                    # The program itself explains a refusal of its credentials.
                    case ("disconnected", _, _, "not_authorized", _):
                        return True
                    case _:
                        pass
        return False

    return has_members


class ServiceProof(msgspec.Struct, frozen=True, kw_only=True):
    """The best report of the replicas of one service."""

    name: str
    version: int
    """Version that the primary runs."""
    obstacle: str
    build: str = ""
    """Build of the replica, if the primary is known to run it too; otherwise empty."""
    start_s: float = 0.0


class Secondary(msgspec.Struct, frozen=True, kw_only=True):
    """Verdict on a secondary site. Times are in seconds."""

    cluster: str
    primary: str
    is_ready: bool
    obstacles: tuple[str, ...]
    has_begun: bool
    """Whether a switchover has asked the primary to close, and has not finished."""
    loss_s: float | None
    """Age of the newest frame in the store that is furthest behind; None if no store was read."""
    check_age_s: float | None
    takeover_s: float
    """Estimated time from the command until the services answer, without the wait for the primary to close."""
    stores: tuple[StoreCheck, ...]
    services: tuple[ServiceProof, ...]
    ignored: tuple[str, ...]


def judge_secondary(admin: Admin, replicas: Sequence[str], ignored: Collection[str] = ()) -> Secondary:
    """Ask the members at the admin endpoints of a connection, and the replicas at their metrics addresses.

    Raises:
        FailedError: No member waits, or they wait for different clusters.
        UnavailableError: No member answers.
    """
    endpoints = admin.connection.admin_endpoints
    if not endpoints:
        raise ConfigError("Name the admin endpoints of the secondary's members with --node.", path="node")
    with admin.environment.executor("secondary", 16) as pool:
        asked = [pool.submit(_attempt, _member_status, admin, url) for url in endpoints]
        fetched = [pool.submit(_attempt, _program_status, admin, address) for address in replicas]
        answers, pages = [one.result() for one in asked], [one.result() for one in fetched]
    members = list({one.member: one for one in answers if isinstance(one, SecondaryStatus)}.values())
    if not members:
        raise next(one for one in answers if isinstance(one, SequencerError))
    if len({(one.cluster, one.primary) for one in members}) > 1:
        found = "; ".join(f"member {one.member}: {one.cluster} for {one.primary}" for one in members)
        step = Step("Give them all the same `cluster` and --secondary-of, and name only one site.")
        raise Problem("secondary_not_ready", f"The members differ ({found}).", {}, (step,)).error(FailedError)
    first = max(members, key=lambda one: max(check.position for check in one.stores))
    ignored = sorted({*ignored, *first.ignored})
    silent = [problem_of(one).text for one in pages if isinstance(one, SequencerError)]
    reports = [one for one in pages if isinstance(one, ProgramStatus) and one.primary == first.primary]
    services = [_proof(one, reports, silent) for one in first.services if one.name not in ignored]
    stores = _worst_checks(members)
    obstacles = (
        *_lacking_members(members, answers),
        *(f"{one.store}: {one.obstacle}" for one in stores if one.obstacle),
        *(f"Service {one.name}: {one.obstacle}" for one in services if one.obstacle),
    )
    read = [(one.stored_until, one.checked_at) for one in stores if one.stored_until and one.checked_at]
    return Secondary(
        cluster=first.cluster,
        primary=first.primary,
        is_ready=not obstacles,
        obstacles=obstacles,
        has_begun=any(one.has_begun for one in members),
        loss_s=max((max(0.0, (first.time - until).total_seconds()) for until, _ in read), default=None),
        check_age_s=max((max(0.0, (first.time - at).total_seconds()) for _, at in read), default=None),
        takeover_s=max(one.restore_s for one in stores) + max((one.start_s for one in services), default=0.0),
        stores=stores,
        services=tuple(services),
        ignored=tuple(ignored),
    )


def require_ready(secondary: Secondary) -> None:
    """Raise a `FailedError` with all obstacles, if there are any."""
    if not secondary.is_ready:
        text = f"The secondary is not ready. {' '.join(secondary.obstacles)}"
        raise Problem("secondary_not_ready", text, {"obstacles": secondary.obstacles}).error(FailedError)


def code_warnings(secondary: Secondary) -> list[str]:
    """Return a sentence for each service whose replicas here are not known to compute what the primary's do."""
    unknown = "Its replica has passed a drill, but is not known to have the primary's build."
    return [
        f"Service {one.name} takes over without a proof of its code. {one.obstacle or unknown}"
        for one in secondary.services
        if one.obstacle or not one.build
    ]


def _attempt[T](ask: Callable[[Admin, str], T], admin: Admin, address: str) -> T | SequencerError:
    try:
        return ask(admin, address)
    except SequencerError as error:
        return error


def _member_status(admin: Admin, url: str) -> SecondaryStatus:
    try:
        return msgspec.convert(admin.endpoint(url).send("GET", "/v1/secondary", None), SecondaryStatus)
    except RefusedError as error:
        if error.kind not in {"not_secondary", "not_found"}:
            raise
        text = f"The member at {url} does not wait at a secondary site: it is a primary, or has taken over."
        steps = (
            Step("If you have let this site take over, nothing is left to do; see {command}.", "status"),
            Step("Otherwise name the members of the secondary with --node."),
        )
        raise Problem("not_secondary", text, {"address": url}, steps).error(FailedError) from error


def _program_status(admin: Admin, address: str) -> ProgramStatus:
    tls = admin.connection.tls
    origin = address.rstrip("/") if "://" in address else f"{'https' if tls else 'http'}://{address}"
    response = admin.environment.transport.request("GET", f"{origin}/secondary", tls=tls, timeout_s=_PAGE_S)
    try:
        return msgspec.json.decode(response.body, type=ProgramStatus)
    except msgspec.DecodeError:
        why = (
            "refuses this certificate"
            if response.status == 403
            else "is no program that waits at a secondary"
        )
        raise FailedError(f"{address} {why}.") from None


def _proof(service: ActiveService, reports: Sequence[ProgramStatus], silent: Sequence[str]) -> ServiceProof:
    own = [one for one in reports if one.service == service.name]
    own.sort(
        key=lambda one: (
            bool(one.obstacle),
            one.version != service.version,
            one.epoch != service.epoch,
            not one.build,
        )
    )
    if not own:
        step = Step(
            "Start one with --secondary-of and --metrics, and name that address with --replica-address. To do "
            f"without the service, add --ignore-service {service.name}."
        )
        why = Problem("secondary_not_ready", " ".join(("No replica reports.", *silent)), {}, (step,)).render()
    elif own[0].obstacle or own[0].epoch == service.epoch:
        why = own[0].obstacle
    else:
        why = f"The drill of epoch {service.epoch} has not ended yet."
    build, start_s = (own[0].build, own[0].start_s) if own else ("", 0.0)
    return ServiceProof(
        name=service.name, version=service.version, obstacle=why, build=build, start_s=start_s
    )


def _worst_checks(members: Sequence[SecondaryStatus]) -> tuple[StoreCheck, ...]:
    """Return for each store an obstacle of any member, or else the newest check."""
    checks = sorted(
        (check for one in members for check in one.stores), key=lambda one: (bool(one.obstacle), one.position)
    )
    return tuple(sorted({one.store: one for one in checks}.values(), key=lambda one: one.store))


def _lacking_members(members: Sequence[SecondaryStatus], answers: Sequence[object]) -> Iterator[str]:
    if 2 * len(members) <= (founders := members[0].founders):
        why = "".join(f" {problem_of(one).text}" for one in answers if isinstance(one, SequencerError))
        yield (
            f"Only {len(members)} of {founders} members report, which is no majority.{why} Start the others, and "
            "name all of them with --node."
        )
