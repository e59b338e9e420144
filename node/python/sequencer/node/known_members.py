"""Keeps a member that has lost its disk from creating a new log under its old id.

It would vote as if it had acknowledged nothing. Its own disk cannot tell it from a founder that starts late, and the
list of members has both. So each node notes the members that have connected to it, and names them in `/readyz`.

Invariant: a node creates a log only if no peer that answers knows its data. A founder waits for all other founders,
since a silent one may have the only log that is left. A later member waits for any peer. If no peer has a log, the
stores must have none either.
"""

import hashlib
import logging
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final
from uuid import UUID

import msgspec

from sequencer._problems import Problem
from sequencer._system._file_replacement import replace_file
from sequencer._system._tls import MEMBERS
from sequencer.environment import SYSTEM, Environment
from sequencer.errors import CertificateRefusedError, ConfigError, NotFormattedError, UnavailableError
from sequencer.node.admin_bodies import Readiness
from sequencer.node.config import NodeConfig
from sequencer.node.peer_endpoints import admin_endpoint_of, cluster_digest
from sequencer.node.status import NodeStatus

_LOG = logging.getLogger(__name__)
_TIMEOUT_S: Final = 2.0
_RETRY_S: Final = 0.2


class KnownMembers:
    """The file with the other members that have ever connected to this node.

    Attributes:
        digests: One for the data of each member.
    """

    def __init__(self, directory: Path) -> None:
        self._path = directory / "known-members"
        self.digests: tuple[str, ...] = ()
        with suppress(OSError, ValueError):
            self.digests = tuple(self._path.read_text(encoding="ascii").split())
        self._saved = self.digests

    def note(self, status: NodeStatus) -> None:
        """Add the members that have connected since the node started. The next call repeats a failed write."""
        met = (one for one in status.members if one.id != status.node and one.supported_version is not None)
        self.digests = tuple(sorted({*self.digests, *(_digest(status.cluster, one.data) for one in met)}))
        if self.digests != self._saved:
            with suppress(OSError):
                replace_file(self._path, "\n".join(self.digests).encode())
                self._saved = self.digests


def peers_to_ask(config: NodeConfig) -> dict[int, str]:
    """Return the admin endpoints of the peers, by id.

    Raises:
        ConfigError: That of a peer which must answer is unknown.
    """
    peers = {one.id: at for one in config.peers if (at := admin_endpoint_of(config, one.id, one.address))}
    unknown = {one.id for one in config.peers} - {config.node, *peers}
    if config.node in (founders := {one.id for one in config.founders}):
        unknown &= founders
    elif peers:
        unknown.clear()
    if unknown:
        raise ConfigError(
            f"With --init, this node first asks member {min(unknown)} whether it has run before, but does not know its "
            "admin endpoint. Let `admin` listen where the other members reach it. If the members differ in their "
            "ports, also set `admin` in each table of `peers`.",
            path="peers",
        )
    return peers


def require_new_member(
    config: NodeConfig,
    describe: Callable[[Problem], None],
    stores: Sequence[str] = (),
    environment: Environment = SYSTEM,
) -> None:
    """Wait until the peers say that this member has never run. Peers answer before they have a log themselves.

    Args:
        describe: Called with the reason of a wait, for probes.

    Raises:
        NotFormattedError: A peer knows the member, or only a store has log of the cluster.
        ConfigError: See `peers_to_ask`.
        UnavailableError, NotAuthorizedError: A store does not answer.
    """
    peers, founders = peers_to_ask(config), {one.id for one in config.founders}
    # The stores come first: once the peers have answered, they may found the cluster without this node.
    stored = _store_with_log(config, stores, environment) if stores else None
    silent, is_told = set(peers), False
    while peers:
        answers = {peer: ask_readiness(config, at, environment) for peer, at in peers.items()}
        for peer, answer in answers.items():
            if isinstance(answer, Readiness) and _digest(config.cluster, config.data) in answer.known_members:
                raise _lost(config, peer)
            if isinstance(answer, Readiness) and answer.cluster_digest:
                stored = None
        silent -= {peer for peer, one in answers.items() if isinstance(one, Readiness)}
        if silent.isdisjoint(founders) if config.node in founders else len(silent) < len(peers):
            break
        if not is_told:
            is_told, text = (
                True,
                "the node creates its log once the admin endpoints of its peers have answered",
            )
            describe(Problem("opening_log", text))
            _LOG.info(text, extra={"facts": {"why": " ".join(str(answers[peer]) for peer in silent)}})
        environment.clock.sleep(_RETRY_S)
    if stored is not None:
        raise NotFormattedError(
            f"{config.directory} contains no log, but {stored} has log of cluster {config.cluster}. A new log would "
            'forget it. Check that the disks are mounted. If they are lost, follow "The whole cluster" in '
            "docs/guides/disasters.md, which gives the cluster a new UUID."
        )


def _store_with_log(config: NodeConfig, urls: Sequence[str], environment: Environment) -> str | None:
    # The libraries of the stores load slowly.
    from sequencer.backup import LogArchive, store_name
    from sequencer.object_store import ObjectStore

    archives = (
        LogArchive(ObjectStore(url, environment=environment), cluster=str(config.cluster)) for url in urls
    )
    return next((store_name(one.store) for one in archives if one.last_part() is not None), None)


def _digest(cluster: UUID, data: UUID) -> str:
    return hashlib.sha256(cluster.bytes + data.bytes).hexdigest()[:16]


def ask_readiness(
    config: NodeConfig, endpoint: str, environment: Environment, *, timeout_s: float = _TIMEOUT_S
) -> Readiness | str:
    """Return the answer of a peer, or why there is none."""
    url = f"{'https' if config.tls_directory else 'http'}://{endpoint}/readyz"
    try:
        response = environment.transport.request(
            "GET", url, tls=config.tls_directory, server=MEMBERS, timeout_s=timeout_s
        )
        answer = msgspec.json.decode(response.body, type=Readiness)
    except (UnavailableError, CertificateRefusedError) as error:
        return str(error)
    except msgspec.DecodeError:
        return f"{endpoint} is no node."
    is_foreign = answer.cluster_digest not in (None, cluster_digest(config.cluster))
    return f"{endpoint} belongs to another cluster." if is_foreign else answer


def _lost(config: NodeConfig, peer: int) -> NotFormattedError:
    return NotFormattedError(
        f"{config.directory} contains no log, but member {peer} knows that member {config.node} has run before. With a "
        "new log, it would vote as if it had acknowledged nothing. Check that its disk is mounted. If its data is "
        'lost, follow "One disk" in docs/guides/disasters.md, or "Two disks" if a majority has lost its data.'
    )
