"""Builds the configuration files and command lines of the Kubernetes programs, without starting them."""

import json
import os
import sys
from pathlib import Path

from . import volumes
from .certificates import kubeconfig_of
from .init import Service
from .layout import API_PORT, PAUSE_IMAGE, SERVICE_CIDR, Layout, node_name

CONTAINERD_SOCKET = "/run/containerd/containerd.sock"
CNI_FOLDERS = ("/usr/lib/cni", "/opt/cni/bin")
REQUESTS = "operator-requests.log"
"""File beside the kubeconfig with all requests of the operator."""
STATIC_CORES_MIN = 8
"""Cores of a host that can spare exclusive ones, beside the pods of other tests."""
MONITOR_GRACE = "16s"
"""Time without status reports after which a node counts as not ready: four missed reports."""


def control_plane_services(layout: Layout, programs: dict[str, Path], folder: Path) -> list[Service]:
    """Return the services of the control plane, and write their files to `folder`."""
    pki = layout.pki
    (folder / "Corefile").write_text(
        f".:53 {{\n  bind {layout.api_address}\n  ready {layout.api_address}:8181\n  errors\n"
        "  kubernetes cluster.local in-addr.arpa {\n"
        f"    kubeconfig {kubeconfig_of(layout, 'dns')}\n    ttl 5\n    pods verified\n  }}\n}}\n"
    )
    rule = {
        "level": "Metadata",
        "userGroups": ["system:serviceaccounts:sequencer-system"],
        "omitStages": ["RequestReceived"],
    }
    (folder / "audit.json").write_text(
        json.dumps({"apiVersion": "audit.k8s.io/v1", "kind": "Policy", "rules": [rule]})
    )
    apiserver = [
        str(programs["kube-apiserver"]),
        "--etcd-servers=http://127.0.0.1:2379",
        f"--bind-address={layout.api_address}",
        f"--advertise-address={layout.api_address}",
        f"--tls-cert-file={pki}/apiserver.crt",
        f"--tls-private-key-file={pki}/apiserver.key",
        f"--client-ca-file={pki}/ca.crt",
        "--authorization-mode=Node,RBAC",
        f"--service-account-key-file={pki}/accounts.key",
        f"--service-account-signing-key-file={pki}/accounts.key",
        "--service-account-issuer=https://kubernetes.default.svc",
        f"--service-cluster-ip-range={SERVICE_CIDR}",
        f"--audit-policy-file={folder}/audit.json",
        f"--audit-log-path={layout.kubeconfig.with_name(REQUESTS)}",
        "--allow-privileged",
        f"--kubelet-client-certificate={pki}/admin.crt",
        f"--kubelet-client-key={pki}/admin.key",
        f"--kubelet-certificate-authority={pki}/ca.crt",
        "--kubelet-preferred-address-types=InternalIP",
        # By default, pods are evicted from a dead node after this many seconds. Kubernetes' own default is 300.
        "--default-not-ready-toleration-seconds=30",
        "--default-unreachable-toleration-seconds=30",
    ]
    controllers = [
        str(programs["kube-controller-manager"]),
        f"--kubeconfig={kubeconfig_of(layout, 'controllers')}",
        f"--service-account-private-key-file={pki}/accounts.key",
        f"--root-ca-file={pki}/ca.crt",
        "--use-service-account-credentials",
        "--leader-elect=false",
        f"--node-monitor-grace-period={MONITOR_GRACE}",
    ]
    scheduler = [
        str(programs["kube-scheduler"]),
        f"--kubeconfig={kubeconfig_of(layout, 'scheduler')}",
        "--leader-elect=false",
    ]
    server = f"https://{layout.api_address}:{API_PORT}"
    provisioner = [sys.executable, "-P", volumes.__file__, server, str(pki), str(layout.state / "volumes")]
    return [
        # The cluster does not outlive its processes, so etcd need not sync its data to disk.
        Service("etcd", ["etcd", "--data-dir=/var/lib/etcd", "--unsafe-no-fsync"]),
        Service("apiserver", apiserver),
        Service("controllers", controllers),
        Service("scheduler", scheduler),
        Service("dns", [str(programs["dns"]), "-conf", str(folder / "Corefile")]),
        Service("volumes", provisioner),
    ]


def node_services(layout: Layout, node: int, programs: dict[str, Path], folder: Path) -> list[Service]:
    """Return the services of one node, and write their files to `folder`."""
    name, address = layout.registration(node)
    (folder / "containerd.toml").write_text(_containerd(folder))
    (folder / "cni").mkdir(exist_ok=True)
    (folder / "cni" / "10-pods.conflist").write_text(json.dumps(_cni(layout, node), indent=1))
    (folder / "kubelet.json").write_text(json.dumps(_kubelet(layout, node), indent=1))
    (folder / "proxy.json").write_text(json.dumps(_proxy(layout, name), indent=1))
    kubelet = [
        str(programs["kubelet"]),
        f"--config={folder / 'kubelet.json'}",
        f"--kubeconfig={kubeconfig_of(layout, name)}",
        f"--hostname-override={name}",
        f"--node-ip={address}",
        f"--node-labels=kubernetes.io/hostname={name},topology.kubernetes.io/zone=zone{node}",
    ]
    return [
        Service("containerd", ["containerd", "-c", str(folder / "containerd.toml")]),
        Service("kubelet", kubelet),
        Service("proxy", [str(programs["kube-proxy"]), f"--config={folder / 'proxy.json'}"]),
    ]


def cni_folder() -> Path | None:
    """Return the folder of the CNI plugins on this host; None if there is none."""
    for folder in map(Path, CNI_FOLDERS):
        if all((folder / plugin).exists() for plugin in ("bridge", "host-local", "loopback")):
            return folder
    return None


def _containerd(folder: Path) -> str:
    return f"""version = 2
root = "/var/lib/containerd"
state = "/run/containerd"
[grpc]
  address = "{CONTAINERD_SOCKET}"
[plugins."io.containerd.internal.v1.opt"]
  path = "/var/lib/containerd/opt"
[plugins."io.containerd.grpc.v1.cri"]
  sandbox_image = "{PAUSE_IMAGE}"
  # On a host without CAP_SYS_RESOURCE, runc cannot lower the OOM score of a sandbox.
  restrict_oom_score_adj = true
  [plugins."io.containerd.grpc.v1.cri".cni]
    bin_dir = "{cni_folder()}"
    conf_dir = "{folder / "cni"}"
"""


def _cni(layout: Layout, node: int) -> dict[str, object]:
    addresses = {
        "type": "host-local",
        "ranges": [[{"subnet": layout.node_pod_cidr(node)}]],
        "routes": [{"dst": "0.0.0.0/0"}],
    }
    bridge = {"type": "bridge", "bridge": "cni0", "isGateway": True, "hairpinMode": True, "ipam": addresses}
    return {"cniVersion": "0.4.0", "name": "pods", "plugins": [bridge]}


def has_exclusive_cores() -> bool:
    """Return whether the kubelets use the CPU policy `static`. They see all cores of the host, so all must be ours."""
    return os.cpu_count() == len(os.sched_getaffinity(0)) >= STATIC_CORES_MIN


def _kubelet(layout: Layout, node: int) -> dict[str, object]:
    (name, address), limit = layout.registration(node), layout.eviction_limit(node)
    return {
        **({"cpuManagerPolicy": "static", "reservedSystemCPUs": "0"} if has_exclusive_cores() else {}),
        "apiVersion": "kubelet.config.k8s.io/v1beta1",
        "kind": "KubeletConfiguration",
        "address": address,
        "authentication": {
            "anonymous": {"enabled": False},
            "webhook": {"enabled": True},
            "x509": {"clientCAFile": f"{layout.pki}/ca.crt"},
        },
        "authorization": {"mode": "Webhook"},
        "tlsCertFile": f"{layout.pki}/{name}.crt",
        "tlsPrivateKeyFile": f"{layout.pki}/{name}.key",
        "cgroupDriver": "cgroupfs",
        "cgroupRoot": f"/{layout.cgroup(node_name(node))}",
        "failCgroupV1": False,
        "failSwapOn": False,
        "containerRuntimeEndpoint": f"unix://{CONTAINERD_SOCKET}",
        "volumePluginDir": "/var/lib/kubelet/volumeplugins",
        "clusterDNS": [layout.api_address],
        "clusterDomain": "cluster.local",
        # Tests load the images, so the kubelet must not delete any of them when the disk is full.
        "imageGCHighThresholdPercent": 100,
        "evictionHard": {"memory.available": "100Mi"}
        | ({"nodefs.available": limit.read_text()} if limit.exists() else {}),
        "serializeImagePulls": False,
        "syncFrequency": "5s",
        "nodeStatusUpdateFrequency": "4s",
    }


def _proxy(layout: Layout, name: str) -> dict[str, object]:
    return {
        "apiVersion": "kubeproxy.config.k8s.io/v1alpha1",
        "kind": "KubeProxyConfiguration",
        "mode": "nftables",  # needs no kernel module except nf_tables
        "clusterCIDR": layout.pod_cidr,
        "hostnameOverride": name,
        "conntrack": {"maxPerCore": 0, "min": 0},
        "clientConnection": {"kubeconfig": str(kubeconfig_of(layout, "proxy"))},
    }
