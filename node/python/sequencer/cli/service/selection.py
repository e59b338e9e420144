"""Finds the service that a replica belongs to, from its command line, the project and the cluster."""

from collections.abc import Sequence
from typing import Final

from sequencer._problems import Problem, Step
from sequencer._project import ServiceEntry, listed_service, read_project
from sequencer.admin import Admin
from sequencer.errors import ConfigError, FailedError, SequencerError
from sequencer.types import service_id

_ANSWER_S: Final = 3.0


def service_entry(words: Sequence[str]) -> ServiceEntry:
    """Return the listed service that the words name, or an entry without a name for their classes."""
    wrong = next((word for word in words if ":" not in word), None)
    if wrong is None:
        return ServiceEntry(name="", entrypoints=tuple(words))
    text = f"{wrong!r} is neither a command of `sequencer service` nor a state machine."
    try:
        entry = listed_service(words)
    except ConfigError as error:
        raise ConfigError(f"{text} {error}", path="machines") from error
    if entry is None:
        raise ConfigError(f"{text} Write module:Class.", path="machines")
    return entry


def check_not_listed_otherwise(entrypoints: Sequence[str], name: str) -> None:
    """Refuse a name that is derived from a class, if the project runs one of these classes under another one.

    Neither name is a safe guess: the cluster may have a service with either, and both would handle the same messages.

    Raises:
        ConfigError: It does.
    """
    try:
        services = read_project().services
    except ConfigError:
        return
    listed = [one.name for one in services if set(one.entrypoints) & set(entrypoints)]
    if listed and name not in listed:
        text = (
            f"pyproject.toml lists this code as service {listed[0]}, but this command would run it as {name}."
        )
        steps = (
            Step("To run the listed service, use {command}.", "service run", (listed[0],)),
            Step(f"If the cluster has it as {name}, add --name {name}."),
        )
        facts = {"service": name, "listed": listed}
        raise Problem("listed_otherwise", text, facts, steps).error(ConfigError, path="machines")


def registered_name(admin: Admin, names: Sequence[str]) -> str:
    """Return the first of these services that the cluster has, for a canary.

    A cluster that names no service may be starting. The result is then the first name, for which the canary waits.

    Raises:
        FailedError: The cluster has only other services.
    """
    try:
        services = admin.schemas.catalogue(timeout_s=_ANSWER_S).services
    except SequencerError:
        return names[0]
    for name in names:
        if not services or service_id(name) in services:
            return name
    known = sorted(services.values())
    text = (
        f"The cluster has no service {names[-1]}, so it can have no canary. Its services: {', '.join(known)}."
    )
    step = Step("Select one of them with --name.")
    raise Problem("no_such_service", text, {"service": names[-1], "known": known}, (step,)).error(FailedError)
