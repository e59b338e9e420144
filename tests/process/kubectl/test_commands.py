"""`kubectl sequencer pause`, `resume`, `transfer`, and what all commands share.

Input: resources in an in-memory API server, see `plugin_stage`. For `transfer`, the real `sequencer` command runs as in
a pod, and changes fake nodes through real admin endpoints.
"""

import contextlib
import inspect
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest
import uvicorn
from sequencer.cli.kubectl.plugin import make_app
from sequencer.node.admin import make_admin
from sequencer.node.admin_routes import Surface
from sequencer.node.health_log import Watch
from sequencer.node.metrics import NodeCollector, make_registry
from sequencer.node.process import bind_admin
from support.fakes.node import FakeNode, status_tree
from support.operator.plugin_stage import PluginStage, member, plugin_stage

TOKEN = 32 * "t"


@pytest.fixture
def stage(tmp_path: Path) -> Iterator[PluginStage]:
    """Serve a healthy cluster with three members and two services."""
    with plugin_stage(tmp_path) as stage:
        stage.add_cluster()
        stage.add_members()
        stage.add_service("risk", {})
        stage.add_service("websocket", {"kind": "Gateway"})
        yield stage


@contextlib.contextmanager
def served(node: FakeNode, address: str) -> Iterator[int]:
    """Serve the admin endpoint of a fake node, and yield its port."""
    registry = make_registry(NodeCollector(status=lambda: None, counters=dict))
    surface = Surface(node=node, watch=Watch(node), registry=registry)
    bound = bind_admin(address)
    bound.listen()
    settings = uvicorn.Config(make_admin(surface, token=TOKEN), log_config=None, lifespan="off", ws="none")
    server = uvicorn.Server(settings)
    thread = threading.Thread(target=server.run, kwargs={"sockets": [bound]})
    thread.start()
    try:
        yield bound.getsockname()[1]
    finally:
        server.should_exit = True
        thread.join()


def paused(stage: PluginStage) -> set[str]:
    """Return the names of all paused resources."""
    found = [*stage.kube.all("sequencerclusters"), *stage.kube.all("statemachineservices")]
    return {one["metadata"]["name"] for one in found if one["spec"].get("paused")}


def test_a_cluster_is_paused_and_resumed(stage: PluginStage) -> None:
    assert "`kubectl sequencer resume main`" in stage.lines("pause")[0]
    assert paused(stage) == {"main"}
    assert "main in namespace trading: Ready, paused" in stage.lines("status")[0]
    assert "`kubectl sequencer resume main --services`" in stage.lines("pause", "main", "--services")[0]
    assert paused(stage) == {"main", "risk", "websocket"}
    assert stage.lines("resume")[0] == "Still paused: risk, websocket. Resume them with --services."
    assert paused(stage) == {"risk", "websocket"}
    assert stage.lines("resume", "--services") == ["The operator may change main, risk, websocket again."]
    assert paused(stage) == set()


def test_the_leadership_moves_to_another_member(stage: PluginStage) -> None:
    (stage.folder / "secrets" / "admin-token").write_text(TOKEN, encoding="ascii")
    first, second = FakeNode(), FakeNode()
    second.tree = status_tree(node=2, role="follower", leader=1)
    obey = first.command

    def move(command: bytes, timeout_s: float) -> bytes:
        first.tree = status_tree(role="follower", leader=2, term=4)
        second.tree = status_tree(node=2, leader=2, term=4)
        return obey(command, timeout_s)

    first.command = move  # type: ignore[method-assign]  # only this test's node obeys
    with served(first, "127.0.0.11:0") as port, served(second, f"127.0.0.12:{port}"):
        stage.set("sequencerclusters", "main", spec={"network": {"ports": {"admin": port}}})
        stage.set("sequencerclusters", "main", status={"members": [member(1), member(2)]})
        assert stage.lines("transfer", "--to", "2") == [
            "Node 2 is the leader in term 4. The previous leader was node 1."
        ]
        assert stage.refusal("transfer", "--to", "2") == "Node 2 is already the leader."
    # A follower runs the command.
    assert stage.calls()[-1][:2] == ["exec", "main-2-0"]


def test_commands_find_the_ports_that_the_operator_chose_instead_of_the_default(stage: PluginStage) -> None:
    (stage.folder / "secrets" / "admin-token").write_text(TOKEN, encoding="ascii")
    first = FakeNode()
    with served(first, "127.0.0.11:0") as port:
        members = [member(1, address=f"127.0.0.11:{port - 1}"), member(2, address=f"127.0.0.12:{port - 1}")]
        stage.set("sequencerclusters", "main", status={"members": members})
        assert stage.refusal("transfer", "--to", "1") == "Node 1 is already the leader."


def test_a_transfer_that_cannot_work_is_not_tried(stage: PluginStage) -> None:
    assert stage.refusal("transfer", "--to", "7") == "Cluster main has no member 7. Its members: 1, 2, 3."
    members = [member(1), member(2), member(3, healthy=False, reason="it has not caught up")]
    stage.set("sequencerclusters", "main", status={"members": members})
    assert stage.refusal("transfer", "--to", "3") == "Member 3 cannot lead now: it has not caught up."
    for number in (1, 2, 3):
        stage.kube.remove("pods", f"main-{number}-0")
    assert stage.refusal("transfer").startswith("No member of cluster main is ready.")
    stage.set("sequencerclusters", "main", status={"members": [member(1)]})
    assert stage.refusal("transfer") == "Cluster main has no other member that could lead."
    assert not any(call[0] == "exec" for call in stage.calls())


def test_it_works_inside_a_pod_and_with_another_context(stage: PluginStage) -> None:
    stage.environment["KUBERNETES_SERVICE_HOST"] = "127.0.0.1"
    assert "`kubectl sequencer resume main --context prod`" in stage.lines("pause", "--context", "prod")[0]
    assert {tuple(call[:2]) for call in stage.calls()} == {("--context", "prod")}


def test_every_command_describes_itself() -> None:
    commands = make_app().registered_commands
    assert len(commands) >= 11
    for command in commands:
        assert command.callback is not None
        assert (command.callback.__doc__ or "").partition("\n")[0].endswith(".")
        assert {"namespace", "context"} <= inspect.signature(command.callback).parameters.keys()


def test_the_help_lists_the_commands(stage: PluginStage) -> None:
    lines = stage.lines("--help")
    assert any("kubectl sequencer [OPTIONS] COMMAND" in line for line in lines)
    assert any(" upgrade " in line for line in lines)
