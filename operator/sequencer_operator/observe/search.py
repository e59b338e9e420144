"""Converts the pod that searches the object stores, and the records of other clusters, into facts."""

from sequencer_operator.api.common import JsonObject
from sequencer_operator.observe.objects import pod_facts
from sequencer_operator.plan.cluster.search import SEARCH
from sequencer_operator.plan.names import PART_LABEL, members_name
from sequencer_operator.plan.search_facts import SearchFacts, SearchPod
from sequencer_operator.plan.times import parse_time


def search_facts(name: str, pods: list[JsonObject], records: list[JsonObject]) -> SearchFacts:
    """Return the facts of the search.

    Args:
        name: Name of the cluster.
        pods: Its pods.
        records: Records of the members of all clusters, in all namespaces.
    """
    pod = next((one for one in pods if one["metadata"]["labels"].get(PART_LABEL) == SEARCH), None)
    others = (one for one in records if one["metadata"]["name"] != members_name(name))
    return SearchFacts(
        pod=None if pod is None else _search_pod(pod),
        others=frozenset((one.get("data") or {}).get("cluster", "") for one in others),
    )


def _search_pod(pod: JsonObject) -> SearchPod:
    """Judge the container by its own exit: a sidecar may keep the pod running."""
    facts, containers = pod_facts(pod), pod.get("status", {}).get("containerStatuses") or []
    container: JsonObject = next((one for one in containers if one.get("name") == SEARCH), {})
    ended, before = ((container.get(state) or {}).get("terminated") or {} for state in ("state", "lastState"))
    has_answered = ended.get("exitCode") == 0
    said = "" if has_answered else (ended or before).get("message") or ""
    return SearchPod(
        uid=facts.uid,
        template=facts.template,
        is_deleting=facts.is_deleting,
        is_finished=facts.is_finished,
        answer=ended.get("message", "") if has_answered else None,
        answered_at=parse_time(ended["finishedAt"]) if has_answered and ended.get("finishedAt") else None,
        trouble="".join(said.strip().splitlines()[-1:])[:600] or facts.trouble,
    )
