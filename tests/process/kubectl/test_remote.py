"""`kubectl sequencer top` and `transfer` with real nodes: the commands that they run in a pod work there.

Input: a cluster of three nodes with credentials, whose addresses are in a resource of an in-memory API server. See
`plugin_stage`.
"""

import json
from collections.abc import Callable
from pathlib import Path

import msgspec
from sequencer.local.setup import free_ports
from sequencer.node.config import Credential, CredentialRole, NodeConfig
from support.operator.plugin_stage import plugin_stage
from support.processes.cluster import Cluster

ROLES = {"peers": CredentialRole.PEER, "clients": CredentialRole.CLIENT}


def like_a_member(secrets: Path, port: int) -> Callable[[NodeConfig], NodeConfig]:
    """Return the change that makes nodes need credentials, and have admin endpoints on one port of several hosts."""
    credentials = tuple(
        Credential(name=name, secret_file=str(secrets / name), role=role) for name, role in ROLES.items()
    )

    def change(config: NodeConfig) -> NodeConfig:
        admin = f"127.0.0.1{config.node}:{port}"
        return msgspec.structs.replace(config, insecure=False, credentials=credentials, admin=admin)

    return change


def test_commands_in_a_pod_reach_all_members(tmp_path: Path) -> None:
    folder = tmp_path / "kubernetes"
    folder.mkdir()
    with plugin_stage(folder) as stage:
        for name in (*ROLES, "admin-token"):
            (folder / "secrets" / name).write_text(name * 32, encoding="ascii")
        (port,) = free_ports(1)
        with Cluster(tmp_path / "nodes", change=like_a_member(folder / "secrets", port)) as cluster:
            cluster.wait_until_all_agree()
            before = cluster.leader()
            stage.add_cluster(clusterId=cluster.name, addresses=",".join(cluster.addresses.values()))
            stage.set("sequencerclusters", "main", spec={"network": {"ports": {"admin": port}}})
            stage.add_members()
            (line,) = stage.lines("top", "--output", "json", "--every", "0.2")
            report = json.loads(line)
            assert report["leader"] == before
            assert [node["error"] for node in report["nodes"]] == [None, None, None]

            heir = before % 3 + 1
            assert stage.lines("transfer", "--to", str(heir))[0].startswith(f"Node {heir} is the leader")
            assert cluster.leader() == heir
            assert f"node {heir} leads" in stage.lines("top")[0]

            # Replicas of state machines have metrics, and gateways have none of this kind.
            stage.add_service("risk", {})
            stage.add_service("websocket", {"kind": "Gateway"})
            stage.add_pod("risk-0", {"follows": "main", "service": "risk"})
            stage.add_pod("websocket-0", {"follows": "main", "service": "websocket"})
            assert any("127.0.0.1:9464" in line for line in stage.lines("top"))
            assert stage.calls()[-1].count("--service-metrics") == 1
