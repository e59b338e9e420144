"""The object store of the clusters, with the pods that write and search it, and the property that it must keep."""

from life.story import require
from sequencer_operator.plan.names import CLUSTER_LABEL, PART_LABEL, backup_name, members_name
from support.fakes.search_pod import search_status

_DOWN = "s3://shared does not answer."


class Store:
    """A store that knows only which clusters have log in it. Its pods need no Kubernetes node.

    Attributes:
        given_up: UUIDs of the stored clusters that a person has decided not to continue.
    """

    def __init__(self, ground):
        self._ground, self.is_up, self.given_up = ground, True, set()
        self._names = {}
        """Name of each stored cluster by its UUID, oldest first. The operator cannot see the names."""

    def tick(self):
        """Store the log of each cluster that works, and answer the searches."""
        ground = self._ground
        for name, members in ground.clusters.items():
            record = ground.stored.get(("ConfigMap", members_name(name)))
            if (
                self.is_up
                and members.works
                and record
                and ("StatefulSet", backup_name(name)) in ground.stored
            ):
                self._names[record["data"]["cluster"]] = name
        for pod in ground.all("Pod"):
            labels, old = pod["metadata"]["labels"], pod.get("status", {})
            own = (old.get("containerStatuses") or [{}])[-1]
            if labels[PART_LABEL] == "search" and "terminated" not in own.get("state", ()):
                stored = dict.fromkeys(reversed(self._names), "") if self.is_up else _DOWN
                status = search_status(stored, ground.now(), pod)
                if ground.setting.has_sidecars:
                    status = {
                        "phase": "Running",
                        "containerStatuses": ground.statuses(pod, *status["containerStatuses"]),
                    }
                if status != old:
                    ground.story.tell(f"{labels[CLUSTER_LABEL]}: the search finds {stored}")
                    ground.put(pod | {"status": status})

    def begin(self, name, cluster, container):
        """Let the first founder of a cluster create its log; return its error, if it has one."""
        if any(one["name"] == "SEQUENCER_RESTORE_FROM" for one in container["env"]):
            return "" if self.is_up else _DOWN
        earlier = {one for one, its in self._names.items() if its == name} - self.given_up - {cluster}
        require(not earlier, "a stored cluster continues", f"{name} begins empty beside {sorted(earlier)}")
        return ""
