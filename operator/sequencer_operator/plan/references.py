"""Follows the Secrets and ConfigMaps that pods read. A process may read them only once, when it starts.

1. The status records a digest of each content, and when it last changed. The first record has no time, so an upgrade of
   the operator restarts no pod.
2. A pod that is older than a change of its content is outdated, and is replaced in the usual order. Live mounts are
   exempt. Kubernetes records whole seconds, so a pod of the second in which the change was seen counts as older.
3. Missing content keeps its record. So nothing restarts if it comes back unchanged.

Invariant: no running pod is stopped while its successor would lack a Secret, a ConfigMap, a key, its service
account or its priority class. The last two have no content, and must only exist.
"""

from collections.abc import Iterable, Iterator, Mapping
from datetime import datetime, timedelta
from typing import Final, Literal, NamedTuple

from sequencer_operator.api.cluster import Backup
from sequencer_operator.api.pods import KeySelector, ObjectSelector, Pod, ReferenceState
from sequencer_operator.api.service import StateMachineServiceSpec
from sequencer_operator.plan.conditions import REFERENCES_FOUND, Claim, write_time
from sequencer_operator.plan.times import parse_time

Kind = Literal["Secret", "ConfigMap", "ServiceAccount", "PriorityClass"]
_RESOLUTION: Final = timedelta(seconds=1)
"""Resolution of the times that Kubernetes records."""


class Reference(NamedTuple):
    """Content that a pod reads."""

    kind: Kind
    name: str
    key: str = ""
    """Empty for all keys."""
    is_optional: bool = False
    is_live: bool = False
    """Whether the process reads it again, so that a change needs no new pod."""

    @property
    def title(self) -> str:
        """Name in the status."""
        return f"{self.kind}/{self.name}/{self.key}".rstrip("/")


class Content(NamedTuple):
    """Observed state of a reference."""

    digest: str
    """Empty for an object without content, and while the cluster has no credentials, which contain the digest's key."""
    written_at: datetime | None = None
    """Last time at which a field was added to the object or changed, by the clock of the API server."""
    missing: str = ""
    """Why a pod cannot start with it, as a clause; otherwise empty."""


Contents = Mapping[Reference, Content]


def store_references(backup: Backup | None) -> list[Reference]:
    """Return the Secret with the credentials of the object stores, if there is one."""
    if backup is None or backup.credentials_secret is None:
        return []
    return [Reference("Secret", backup.credentials_secret)]


def pod_references(pod: Pod) -> list[Reference]:
    """Return the objects without which the API server refuses a pod with these settings."""
    named: dict[Kind, str | None] = {
        "ServiceAccount": pod.service_account_name,
        "PriorityClass": pod.priority_class_name,
    }
    return [Reference(kind, name) for kind, name in named.items() if name]


def replica_references(spec: StateMachineServiceSpec, backup: Backup | None) -> list[Reference]:
    """Return all that the replicas of one version read."""
    found = store_references(backup) + pod_references(spec.pod)
    for source in filter(None, (one.value_from for one in spec.env)):
        found += _selected(source.secret_key_ref, source.config_map_key_ref)
    for whole in spec.env_from:
        found += _selected(whole.secret_ref, whole.config_map_ref)
    for mount in spec.mounts:
        kind: Kind = "Secret" if mount.secret else "ConfigMap"
        name = mount.secret or mount.config_map or ""
        found.append(Reference(kind, name, is_optional=bool(mount.optional), is_live=bool(mount.live)))
    return found


def _selected(*selectors: KeySelector | ObjectSelector | None) -> Iterator[Reference]:
    kinds: tuple[Kind, Kind] = ("Secret", "ConfigMap")
    for kind, one in zip(kinds, selectors, strict=True):
        if one is not None:
            yield Reference(
                kind, one.name, one.key if isinstance(one, KeySelector) else "", bool(one.optional)
            )


def judge_references(
    before: list[ReferenceState] | None, contents: Contents, read_at: datetime
) -> list[ReferenceState] | None:
    """Return the records for the status; None if the pods read nothing.

    Args:
        read_at: A time after `contents` were read, and so after every change that they show.
    """
    known = {one.name: one for one in before or ()}
    records = {one.title: known[one.title] for one in contents if one.title in known}
    for reference, content in contents.items():
        old = known.get(reference.title)
        if content.missing or not content.digest or (old is not None and old.digest == content.digest):
            continue
        # The API server records no time for the removal of a key, or of an optional object.
        time = max(filter(None, (content.written_at, read_at)))
        records[reference.title] = ReferenceState(
            name=reference.title, digest=content.digest, changed_at=None if old is None else write_time(time)
        )
    return [records[name] for name in sorted(records)] or None


def changed_at(records: list[ReferenceState] | None, used: Iterable[Reference]) -> datetime | None:
    """Return the time up to which pods were created with former content; None if it has never changed."""
    titles = {one.title for one in used if not one.is_live}
    times = (one.changed_at for one in records or () if one.name in titles)
    return max(map(parse_time, filter(None, times)), default=None)


def is_too_recent(change: datetime | None, now: datetime) -> bool:
    """Return whether a pod that is created now would still count as older than a change, and be replaced again."""
    return change is not None and abs(now - change) < _RESOLUTION


def find_missing(contents: Contents, used: Iterable[Reference]) -> str:
    """Return why a new pod could not start, as a clause; empty if it could."""
    return "; ".join(sorted({contents[one].missing for one in used if one in contents} - {""}))


def reference_claims(contents: Contents) -> list[Claim]:
    """Return the condition `ReferencesFound`; none if the pods read nothing."""
    if missing := find_missing(contents, contents):
        text = (
            f"{missing}. Create it, or correct the resource. Until then, no pod that needs it can "
            "start, and the operator replaces none that runs."
        )
        return [Claim(REFERENCES_FOUND, False, "Missing", text)]
    text = "All objects that the pods need exist."
    return [Claim(REFERENCES_FOUND, True, "Found", text)] if contents else []
