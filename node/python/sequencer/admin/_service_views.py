"""Reads the views of all services from a leader that is known already.

Only a view shows that a connected replica hangs, so no command may call a service up from the status alone.
"""

import msgspec

from sequencer._records._switch_records import SWITCH_CLUSTER_VERSION
from sequencer.admin._admin import Admin
from sequencer.admin._cluster_status import ClusterStatus
from sequencer.admin._service_health import ServiceHealth, judge_service
from sequencer.errors import SequencerError
from sequencer.node.service_view import ServiceView
from sequencer.node.status import NodeStatus, ServiceStatus


def services_with_views(leader: NodeStatus) -> list[ServiceStatus]:
    """Return the services that have a view. Below cluster version 3, there are none."""
    has_reports = leader.cluster_version >= SWITCH_CLUSTER_VERSION
    return [one for one in leader.services if has_reports and one.is_in_use]


def read_view(admin: Admin, url: str, service_id: int) -> ServiceView | str:
    """Return the view of a service from the leader's admin endpoint, or else why it has given none."""
    try:
        answer = admin.endpoint(url).send("GET", f"/v1/services/{service_id}", None)
        view = msgspec.convert(answer, ServiceView, str_keys=True)
    except (SequencerError, msgspec.ValidationError) as error:
        return str(error)
    return "The leader has changed." if view.reports is None else view


def judge_with_view(service: ServiceStatus, view: ServiceView | str | None, options: str) -> ServiceHealth:
    """Return the health of a service. An unreadable view makes a working service `unknown`; None means no view."""
    health = judge_service(view if isinstance(view, ServiceView) else service, options)
    if isinstance(view, str) and health.state == "up":
        why = f"the leader has not said whether its replicas hang. {view}"
        return msgspec.structs.replace(health, state="unknown", why=why)
    return health


def read_health(admin: Admin, cluster: ClusterStatus, options: str = "") -> list[ServiceHealth]:
    """Return the health of all services in use; nothing if there is no leader. This waits for no election."""
    if (leader := cluster.leader) is None:
        return []
    url = next(one.endpoint for one in cluster.nodes if one.status is leader)
    return read_health_at(admin, leader, url, options)


def read_health_at(admin: Admin, leader: NodeStatus, url: str, options: str = "") -> list[ServiceHealth]:
    """Return the health of all services in use, from the leader's status and its admin endpoint."""
    views = {one.id: read_view(admin, url, one.id) for one in services_with_views(leader)}
    return [judge_with_view(one, views.get(one.id), options) for one in leader.services if one.is_in_use]
