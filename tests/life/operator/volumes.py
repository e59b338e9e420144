"""A default storage class as in a cloud: a volume belongs to the zone of its first pod, and goes with its claim."""

from life.kubernetes import NAMESPACE
from life.story import require
from sequencer_operator.plan.names import CLUSTER_LABEL, MEMBER_LABEL

CLAIM, VOLUME = "PersistentVolumeClaim", "PersistentVolume"
ZONE = "topology.kubernetes.io/zone"


class Volumes:
    """Binds the claims of pinned members. Those of other members get no volume object."""

    def __init__(self, ground):
        self._ground, self._count = ground, 0
        if ground.setting.moves:
            default = {"storageclass.kubernetes.io/is-default-class": "true"}
            ground.put({"kind": "StorageClass", "metadata": {"name": "standard", "annotations": default}})

    def zone_of(self, pod):
        """Return the zone of the volume that a pod has, or that is reserved for it; None without one."""
        volume = self._volume_of(pod)
        terms = volume and volume["spec"]["nodeAffinity"]["required"]["nodeSelectorTerms"]
        return terms and terms[0]["matchExpressions"][0]["values"][0]

    def _volume_of(self, pod):
        claim = self._ground.stored.get((CLAIM, f"data-{pod['metadata']['name']}"))
        for one in self._ground.all(VOLUME) if claim else ():
            wanted = one["spec"]["claimRef"]
            if wanted["name"] == claim["metadata"]["name"] and wanted.get("uid") in (
                None,
                claim["metadata"]["uid"],
            ):
                return one
        return None

    def bind(self, pod, machine):
        """Bind the claim of a pod that has got its Kubernetes node."""
        ground, labels = self._ground, pod["metadata"]["labels"]
        claim = ground.stored.get((CLAIM, name := f"data-{pod['metadata']['name']}"))
        if not ground.setting.moves or claim is None or "volumeName" in claim["spec"]:
            return
        if (volume := self._volume_of(pod)) is None:
            has_data = int(labels[MEMBER_LABEL]) in ground.clusters[labels[CLUSTER_LABEL]].disks
            require(not has_data, "a member gets its volume again", f"{name} gets an empty one")
            self._count += 1
            term = {"matchExpressions": [{"key": ZONE, "operator": "In", "values": [machine.zone]}]}
            spec = {
                "capacity": claim["spec"]["resources"]["requests"],
                "persistentVolumeReclaimPolicy": "Delete",
                "nodeAffinity": {"required": {"nodeSelectorTerms": [term]}},
            }
            volume = ground.put({"kind": VOLUME, "metadata": {"name": f"volume-{self._count}"}, "spec": spec})
        reference = {"namespace": NAMESPACE, "name": name, "uid": claim["metadata"]["uid"]}
        ground.patch(VOLUME, volume["metadata"]["name"], {"spec": {"claimRef": reference}})
        ground.patch(CLAIM, name, {"spec": {"volumeName": volume["metadata"]["name"]}})

    def delete_claims(self, name):
        """Delete the claims of a cluster, as the deletion of its namespace does."""
        ground = self._ground
        for claim in [one for one in ground.all(CLAIM) if one["metadata"]["labels"][CLUSTER_LABEL] == name]:
            ground.remove(CLAIM, claim["metadata"]["name"])
            volume = ground.stored.get((VOLUME, claim["spec"].get("volumeName")))
            if volume is not None and volume["spec"]["persistentVolumeReclaimPolicy"] == "Delete":
                has_data = int(claim["metadata"]["labels"][MEMBER_LABEL]) in ground.clusters[name].disks
                require(not has_data, "data outlives its namespace", f"{claim['metadata']['name']} loses it")
                ground.remove(VOLUME, volume["metadata"]["name"])
