"""Keeps the first member of this release out of a cluster that is not ready for it, and raises old cluster versions.

Invariant: a member refuses to start only while a leader of an earlier release commits without it, and knows no member
of this release. So that release is at hand, and a refusal stops no cluster. A restore, a restart after the upgrade, and
old data without running peers always open.
"""

import contextlib
import logging
import os
from collections.abc import Iterable
from concurrent.futures import as_completed
from typing import Any, Final

import msgspec

from sequencer._problems import Problem, Step
from sequencer._system._tls import MEMBERS
from sequencer.environment import SYSTEM, Environment
from sequencer.errors import FailedError, SequencerError, UnavailableError
from sequencer.node.admin_bodies import Readiness
from sequencer.node.config import NodeConfig
from sequencer.node.config_file import read_admin_token, read_first_version
from sequencer.node.known_members import ask_readiness
from sequencer.node.native import Done, NativeNode, decode_answer
from sequencer.node.peer_endpoints import admin_endpoint_of, cluster_digest
from sequencer.node.status import NodeStatus
from sequencer.node.upgrade_check import (
    OLDEST_VERSION,
    ON_KUBERNETES,
    UNKNOWN,
    Json,
    Obstacle,
    find_obstacles,
    services_to_view,
)

_LOG = logging.getLogger(__name__)
_TIMEOUT_S: Final = 1.0
_PATIENCE_S: Final = 5.0
"""Time for the election after this member has stopped, and for the replicas to find the new leader."""
_RETRY_S: Final = 0.2


def steps_of(obstacle: Obstacle) -> tuple[Step, ...]:
    """Return the steps of an obstacle on own hosts."""
    return tuple(Step(*one) for one in obstacle.steps)


def require_upgradable(config: NodeConfig, environment: Environment = SYSTEM) -> None:
    """Ask the peers whether this release may join them. It reads and writes nothing in the node's directory.

    Raises:
        FailedError: The cluster still needs something that this release has dropped, or does not say.
    """
    if read_first_version() < OLDEST_VERSION:
        # A test runs an old cluster version on purpose.
        return
    peers, deadline_s = _Peers(config, environment), environment.clock.monotonic() + _PATIENCE_S
    while True:
        statuses = peers.statuses()
        known = [one for status in statuses.values() for one in (status, *status["members"])]
        if not statuses or any((one.get("supported_version") or 1) > OLDEST_VERSION for one in known):
            return
        at, leader = next(((at, one) for at, one in statuses.items() if one["admits"]), ("", None))
        is_late = environment.clock.monotonic() >= deadline_s
        if leader is not None:
            # This member may be new, or may have been down since before the leader started.
            leader = {**leader, "members": [one for one in leader["members"] if one["id"] != config.node]}
            views = {one: peers.get(at, f"/v1/services/{one}") for one in services_to_view(leader)}
            if not (obstacles := find_obstacles(leader, views)):
                return
            is_final = is_late or any(one.code != UNKNOWN for one in obstacles)
            # A view may be missing only because the leader has lost its majority meanwhile.
            if is_final and (peers.get(at, "/v1/status") or {}).get("admits"):
                raise _refusal(obstacles)
        elif is_late or not _have_majority(statuses.values()):
            _LOG.warning("the upgrade is not checked, because the other members have no leader")
            return
        environment.clock.sleep(_RETRY_S)


def _have_majority(statuses: Iterable[Json]) -> bool:
    answers = list(statuses)
    voters = {one["id"] for one in answers[0]["members"] if one["role"] == "voter"}
    return 2 * len(voters & {one["node"] for one in answers}) > len(voters)


def _refusal(obstacles: list[Obstacle]) -> FailedError:
    """Return one line with the first step at its beginning, because the operator shows no more."""
    first, *others = sorted(obstacles, key=lambda one: one.code == UNKNOWN)
    is_pod = "KUBERNETES_SERVICE_HOST" in os.environ
    steps = (Step(ON_KUBERNETES[first.code]),) if is_pod else steps_of(first)
    back = (
        ()
        if is_pod
        else (Step("Before that, start this member with its former release; its data is unchanged."),)
    )
    more = (Step(f"{{command}} of this release lists {len(others)} more.", "doctor"),) if others else ()
    text = f"The upgrade is refused. {first.text}"
    return Problem(first.code, text, {}, (*steps, *back, *more)).error(FailedError)


class _Peers:
    """The admin endpoints of the other members, with this member's own credentials."""

    def __init__(self, config: NodeConfig, environment: Environment) -> None:
        self._config, self._environment, self._token = config, environment, read_admin_token(config)
        endpoints = (admin_endpoint_of(config, one.id, one.address) for one in config.peers)
        self._endpoints = list(filter(None, endpoints))

    def statuses(self) -> dict[str, Json]:
        """Return the status of each peer that runs, by its endpoint; none as soon as one is of this release."""
        config, environment = self._config, self._environment
        executor = environment.executor("peers", max(1, len(self._endpoints)))
        asked = {
            executor.submit(ask_readiness, config, one, environment, timeout_s=_TIMEOUT_S): one
            for one in self._endpoints
        }
        executor.shutdown(wait=False)
        running = []
        for future in as_completed(asked):
            answer = None if future.exception() else future.result()
            # Only a member of this cluster gets the token.
            if isinstance(answer, Readiness) and answer.cluster_digest == cluster_digest(config.cluster):
                if answer.known_members:
                    # Earlier releases lack this field.
                    return {}
                running.append(asked[future])
        found = {one: status for one in running if (status := self.get(one, "/v1/status")) is not None}
        if running and not found:
            _LOG.warning("the upgrade is not checked, because the other members give this one no status")
        return found

    def get(self, endpoint: str, path: str) -> Json | None:
        """Return the answer of a peer; None if it refuses, or gives none."""
        tls = self._config.tls_directory
        with contextlib.suppress(SequencerError, msgspec.DecodeError):
            response = self._environment.transport.request(
                "GET",
                f"{'https' if tls else 'http'}://{endpoint}{path}",
                headers={"authorization": f"Bearer {self._token}"} if self._token else {},
                tls=tls,
                server=MEMBERS,
                timeout_s=_TIMEOUT_S,
            )
            if response.status == 200:
                return msgspec.json.decode(response.body, type=dict[str, Any])
        return None


def raise_old_version(node: NativeNode, status: NodeStatus) -> None:
    """Let a leader finalize `OLDEST_VERSION`, if the cluster is below it. Release 0.4.0 can still come back.

    The native node refuses until all members and the archiver support that version, so each status tries again.
    """
    wanted = min(OLDEST_VERSION, read_first_version())
    if status.admits and status.cluster_version < wanted:
        with contextlib.suppress(UnavailableError):
            answer = node.command(msgspec.json.encode({"do": "finalize", "version": wanted}), _TIMEOUT_S)
            if isinstance(decode_answer(answer), Done):
                facts = {"from": status.cluster_version, "to": wanted}
                _LOG.info("the cluster version is raised", extra={"facts": facts})
