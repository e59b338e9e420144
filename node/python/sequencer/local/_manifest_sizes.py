"""Sizes the memory of a service and the volumes of the members from `rate`, the messages per second on average.

The figures are those of the scaffold's transfers, with a margin. A size that a table states itself stays.
"""

import math
from typing import Annotated, Any, Final

from msgspec import Meta

from sequencer._project import PROJECT_FILE, Entry, Project
from sequencer.service.machine_loader import Machines, python_machines
from sequencer.state_machine._keys import KEYS_COPIED_S

KEY_BYTES: Final = 180
"""Memory for one key with its answer."""
LOG_BYTES: Final = 700
"""Log for one message with its outputs."""
_LOG_S: Final = 10 * 86_400
"""The nodes keep a third of this, so a disk lasts six more days without a trim."""
_DEFAULT_VOLUME_GIB: Final = 50
_GIB: Final = 1 << 30


def service_sizes(entry: Entry, machines: Machines) -> dict[str, object]:
    """Return the fields that give the replicas of a service room for the keys of its requests.

    Raises:
        ConfigError: Its snapshots need volumes. The table must state them, because a running service cannot get any.
    """
    lifetimes_ns = [once.keep_ns for one in python_machines(machines) for once in one._spec.once.values()]
    keep_s = max(lifetimes_ns, default=0) / 1e9
    keys_gib = _rate(entry) * (keep_s + min(keep_s, KEYS_COPIED_S)) * KEY_BYTES / _GIB
    resources: dict[str, Any] = entry.read("resources", dict[str, Any], {})
    if keys_gib > 1 and "state" not in entry.table:
        size = f"{math.ceil(6 * keys_gib)}Gi"
        raise entry.error(
            f'at this rate, snapshots take {size} on the disks of the Kubernetes nodes. Add state = {{type = "Claim", '
            f'size = "{size}"}}. A deployed service cannot change its state: if it has no claim, add state.type = '
            '"Ephemeral", and give the nodes that much room.'
        )
    # The default of 512Mi has room for this much.
    if keys_gib <= 0.25 or "memory" in resources:
        return {}
    return {"resources": resources | {"memory": f"{math.ceil(keys_gib + 0.25)}Gi"}}


def cluster_sizes(project: Project, table: Entry) -> dict[str, object]:
    """Return the fields that give the members room for the messages of all services."""
    storage: dict[str, Any] = table.read("storage", dict[str, Any], {})
    gib = _log_gib(project, _LOG_S)
    is_stated = storage.get("type") == "Host" or not storage.keys().isdisjoint({"size", "path"})
    return {} if is_stated or gib <= _DEFAULT_VOLUME_GIB else {"storage": storage | {"size": f"{gib}Gi"}}


def note_cluster_needs(project: Project, cluster: str, notes: list[str]) -> None:
    """Say what the rates need of a cluster whose manifest is elsewhere, if the default volumes lack the room."""
    if (month_gib := _log_gib(project, 30 * 86_400)) > _DEFAULT_VOLUME_GIB:
        notes.append(
            f"At these rates, the log grows by {month_gib}Gi a month. Cluster {cluster} needs spec.backup.stores, "
            f"without which it trims nothing, and {_log_gib(project, _LOG_S)}Gi of spec.storage.size for this project. "
            f"With a table [tool.sequencer.cluster] in {PROJECT_FILE}, this command writes that resource."
        )


def _log_gib(project: Project, span_s: int) -> int:
    return math.ceil(sum(map(_rate, project.services)) * span_s * LOG_BYTES / _GIB)


def _rate(entry: Entry) -> float:
    return entry.read("rate", Annotated[float, Meta(ge=0, le=10_000_000)], 0.0)
