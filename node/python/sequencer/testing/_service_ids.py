"""Finds the service to which a version belongs that a test starts."""

from collections.abc import Sequence

from sequencer.state_machine import (
    MisuseError,
    StateMachine,
)
from sequencer.types import service_id


class ServiceIds:
    """The ids of the services that are registered in a log."""

    def __init__(self) -> None:
        self._registered: set[int] = set()
        self._unnumbered: dict[int, str] = {}
        """Names by id of the services that were started without an id, or with 1."""

    def __contains__(self, service: int) -> bool:
        return service in self._registered

    def add(self, service: int, name: str, *, is_unnumbered: bool) -> None:
        """Note the registration of a service."""
        self._registered.add(service)
        if is_unnumbered:
            self._unnumbered[service] = name

    def choose(self, machines: Sequence[type[StateMachine]], given: int | None, version: int) -> int:
        """Return the id for `start`. Tests for earlier releases, where the default was 1, may mix 1 and the default."""
        if given is not None and (given != 1 or given in self._registered):
            return given
        # The kernel refuses invalid state machines.
        spec = getattr(next(iter(machines), None), "_spec", None)
        name = "" if spec is None else spec.name.lower()
        same = [number for number, known in self._unnumbered.items() if known == name]
        if given is None and service_id(name) in self._registered:
            return service_id(name)
        candidates = same or (list(self._unnumbered) if version > 1 else [])
        if len(candidates) > 1:
            raise MisuseError(
                f"version {version} of {name} could belong to {' or '.join(self._unnumbered.values())}; pass the `id` "
                "of its service as `service`",
                path="start",
            )
        return candidates[0] if candidates else given or service_id(name)
