"""The proxy that a service mesh adds to each pod, for tests in which it must change nothing."""

PROXY = {
    "name": "istio-proxy",
    "imageID": "mesh/proxy@sha256:aaaa",
    "started": True,
    "restartCount": 3,
    "state": {"running": {}},
    "lastState": {"terminated": {"reason": "OOMKilled", "exitCode": 137}},
}
"""Its status. It comes first, because the kubelet sorts the statuses by name."""


def has_sidecars(seed: int) -> bool:
    """Choose half of all seeds, independently of the choices that use the remainder of a seed."""
    return seed.bit_count() % 2 == 0
