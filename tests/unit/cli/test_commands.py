"""Commands for a cluster: their requests, their output and their exit codes.

Input: command lines. The parser, the HTTP client and the admin endpoint are real, on the loopback interface. The node
behind the endpoint is a stepped one, or a script where several members are needed.
"""

import contextlib
import json
import socket
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest
import uvicorn
from sequencer._native import SteppedNode
from sequencer._problems import problem_of
from sequencer.admin import Admin, Connection
from sequencer.cli.app import run
from sequencer.cli.exits import EPILOG, ExitCode, exit_code
from sequencer.errors import FailedError, NotAuthorizedError
from sequencer.local import LocalCluster, LocalNode
from sequencer.local.cluster import write_cluster
from sequencer.node.admin import make_admin
from sequencer.node.admin_routes import Surface
from sequencer.node.health_log import Watch
from sequencer.node.metrics import NodeCollector, make_registry
from sequencer.node.process import bind_admin
from sequencer.types import FrameKind
from support.expected import expect
from support.fakes.node import CLUSTER, DATA, FakeNode, status_tree
from support.stepped.cluster import SteppedCluster

TOKEN = 32 * "t"


@contextlib.contextmanager
def served(node: FakeNode | SteppedNode, token: str | None = None) -> Iterator[str]:
    """Serve the admin endpoint of a node, and yield host:port."""
    registry = make_registry(NodeCollector(status=lambda: None, counters=dict))
    surface = Surface(node=node, watch=Watch(node), registry=registry)
    bound = bind_admin("127.0.0.1:0")
    bound.listen()
    host, port = bound.getsockname()
    server = uvicorn.Server(
        uvicorn.Config(make_admin(surface, token=token), log_config=None, lifespan="off", ws="none")
    )
    thread = threading.Thread(target=server.run, kwargs={"sockets": [bound]})
    thread.start()
    try:
        yield f"{host}:{port}"
    finally:
        server.should_exit = True
        thread.join()


@pytest.fixture
def cluster() -> SteppedCluster:
    """Return a cluster of one voter."""
    return SteppedCluster()


@pytest.fixture
def leader(cluster: SteppedCluster) -> Iterator[str]:
    """Serve its endpoint."""
    with served(cluster.node) as place:
        yield place


@pytest.fixture
def node() -> FakeNode:
    """Return a scripted leader of three nodes."""
    return FakeNode()


@pytest.fixture
def admin(node: FakeNode) -> Iterator[str]:
    """Serve its endpoint."""
    with served(node) as place:
        yield place


@pytest.fixture
def nobody() -> str:
    """Return the address of a port without a listener."""
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        return f"127.0.0.1:{unused.getsockname()[1]}"


def failure(capsys, *words):
    """Run a command that must fail, and return its problem."""
    assert run([*words, "-o", "json"]) == ExitCode.FAILED
    return json.loads(capsys.readouterr().err.splitlines()[0])["problem"]


def test_status_shows_a_row_for_each_node(
    admin: str, nobody: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert run(["status", "--node", admin, "--node", nobody]) == ExitCode.OK
    out = capsys.readouterr().out
    *_, header, row, silent = (lines := out.splitlines())[:6]
    assert CLUSTER in lines[0]
    assert header.split()[:3] == ["node", "role", "term"]
    assert row.split()[:5] == ["1", "leader", "3", "1", "4096"]
    assert (silent.split()[0], silent.split()[-1]) == ("?", f"http://{nobody}")
    expect("\n".join([*lines[:3], silent.replace(nobody, "NOBODY")]), numbers=True)


def test_status_names_the_members_that_it_cannot_ask(admin, capsys):
    assert run(["status", "--node", admin]) == ExitCode.OK
    expect(capsys.readouterr().out.replace(admin, "ADMIN"), numbers=True)


def test_status_names_who_holds_the_log(
    node: FakeNode, admin: str, capsys: pytest.CaptureFixture[str]
) -> None:
    holder = {"kind": "service", "id": 7, "name": "books", "position": 64, "held_bytes": 3 << 20}
    node.tree = status_tree(
        retention={"floor": 0, "holder": holder}, disk={"free_bytes": 9, "is_low": False, "is_filling": True}
    )
    assert run(["status", "--node", admin]) == ExitCode.OK
    expect(capsys.readouterr().out.replace(admin, "ADMIN"), numbers=True)


def test_status_for_programs(admin: str, nobody: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["status", "--node", admin, "--node", nobody, "-o", "json"]) == ExitCode.OK
    found = json.loads(capsys.readouterr().out)
    assert (found["cluster"], found["leader"]) == (CLUSTER, 1)
    assert found["nodes"][0]["status"]["positions"]["commit"] == 4096
    assert found["nodes"][1]["status"] is None
    assert nobody in found["nodes"][1]["error"]


def test_status_of_nobody_is_unavailable(nobody: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["status", "--node", nobody]) == ExitCode.UNAVAILABLE
    expect(capsys.readouterr().err)


def test_the_cluster_is_found_by_its_directory(
    admin: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    nodes = (LocalNode(id=1, address="127.0.0.1:1", admin=admin),)
    write_cluster(tmp_path, LocalCluster(cluster=CLUSTER, insecure=True, nodes=nodes))
    assert run(["status", "--dir", str(tmp_path), "-o", "json"]) == ExitCode.OK
    assert json.loads(capsys.readouterr().out)["leader"] == 1


def test_a_directory_without_a_cluster_says_what_to_do(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert run(["status", "--dir", str(tmp_path)]) == ExitCode.FAILED
    assert "sequencer dev --dir" in capsys.readouterr().err


@pytest.mark.parametrize("options", [[], ["--take-lease"]], ids=["plain", "lease"])
def test_changes_take_effect_with_and_without_a_lease(
    options: list[str], leader: str, cluster: SteppedCluster, capsys: pytest.CaptureFixture[str]
) -> None:
    assert run(["member", "add", "4", "--data", DATA[0], *options, "--node", leader]) == ExitCode.OK
    assert capsys.readouterr().out.endswith(".\n")
    assert [(one.id, str(one.data)) for one in cluster.status().members[1:]] == [(4, DATA[0])]
    assert run(["member", "promote", "4", *options, "--node", leader]) == ExitCode.REFUSED
    refusal = capsys.readouterr().err
    assert "(not_caught_up)" in refusal
    expect(refusal, numbers=True)
    floor = cluster.end_segment()
    fillers = len(cluster.log.frames(kind=FrameKind.MESSAGE))
    for arguments in (["member", "remove", "4"], ["trim", str(floor)]):
        assert run([*arguments, *options, "--node", leader, "-o", "json"]) == ExitCode.OK
        found = json.loads(capsys.readouterr().out)
        assert (found["ok"], found["outcome"]) == (True, "admitted")
    assert (len(cluster.status().members), cluster.status().retention.floor) == (1, floor)
    # The log has one message of the lease for each change that was made under it.
    assert len(cluster.log.frames(kind=FrameKind.MESSAGE)) - fillers == 2 * len(options)


def test_a_refusal_has_its_own_exit_code(leader: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["trim", "64", "--node", leader]) == ExitCode.REFUSED
    out, err = capsys.readouterr()
    assert (out, err.endswith(" (trim_held)\n")) == ("", True)
    assert "limits.snapshot_every_bytes" in err
    assert run(["trim", "64", "--node", leader, "-o", "json"]) == ExitCode.REFUSED
    assert json.loads(capsys.readouterr().out)["facts"] == {"floor": 64, "limit": 0, "holder": "snapshot"}


def test_a_repeated_change_says_what_the_cluster_has(
    leader: str, cluster: SteppedCluster, capsys: pytest.CaptureFixture[str]
) -> None:
    floor = cluster.end_segment()
    assert run(["trim", str(floor), "--node", leader]) == ExitCode.OK
    assert run(["member", "add", "4", "--data", DATA[0], "--node", leader]) == ExitCode.OK
    capsys.readouterr()
    assert run(["trim", "64", "--node", leader]) == ExitCode.OK
    out = capsys.readouterr().out
    assert str(floor) in out
    expect(out)
    assert run(["member", "add", "4", "--node", leader]) == ExitCode.REFUSED
    err = capsys.readouterr().err
    assert f'`data = "{DATA[0]}"`' in err
    expect(err)


@pytest.mark.parametrize(("successor", "code"), [(None, ExitCode.UNAVAILABLE), (2, ExitCode.REFUSED)])
def test_a_change_that_a_deposed_leader_may_have_appended_is_not_called_refused(
    successor: int | None, code: ExitCode, admin: str, node: FakeNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    reply = {"refusal": "not_leader", "message": "", "is_retryable": True, "facts": {"leader": successor}}
    monkeypatch.setattr(node, "command", lambda *_: json.dumps(reply).encode())
    assert run(["member", "add", "4", "--node", admin]) == code


def test_no_transfer_goes_to_a_node_without_disk_space(
    admin: str, node: FakeNode, capsys: pytest.CaptureFixture[str]
) -> None:
    with served(other := FakeNode()) as second:
        other.tree = status_tree(node=2, role="follower", leader=1, disk={"free_bytes": 9, "is_low": True})
        problem = failure(capsys, "leader", "transfer", "2", "--node", admin, "--node", second)
        assert (problem["code"], problem["facts"]) == ("cannot_lead", {"member": 2})
    assert node.commands == []


@pytest.mark.parametrize(("full", "chosen"), [({2}, 3), ({3}, 2), ({2, 3}, None)])
def test_a_transfer_without_a_target_avoids_full_disks(admin, node, full, chosen):
    others = {2: FakeNode(), 3: FakeNode()}
    node.tree["members"][2]["is_alive"] = True
    with served(others[2]) as second, served(others[3]) as third:
        for number, other in others.items():
            disk = {"free_bytes": 9, "is_low": number in full}
            other.tree = status_tree(node=number, role="follower", leader=1, disk=disk)
        # The scripted leader never hands over.
        with pytest.raises(FailedError) as raised:
            Admin(Connection(admin_endpoints=(admin, second, third))).transfer_leadership(wait_s=0)
        assert problem_of(raised.value).code == ("leader_unchanged" if chosen else "cannot_lead")
    assert [command["to"] for command in node.commands] == ([chosen] if chosen else [])


def test_a_missing_permission_is_a_refusal_on_the_log_too():
    assert exit_code(NotAuthorizedError("No.", kind="not_permitted")) == ExitCode.REFUSED


def test_a_follower_says_who_leads(admin: str, node: FakeNode, capsys: pytest.CaptureFixture[str]) -> None:
    node.tree = status_tree(role="follower", node=2, leader=1, admits=False)
    problem = failure(capsys, "trim", "64", "--node", admin)
    assert (problem["code"], problem["facts"]) == ("member_unreached", {"member": 1})


def test_a_transfer_waits_for_the_new_leader(
    admin: str, node: FakeNode, capsys: pytest.CaptureFixture[str]
) -> None:
    with served(other := FakeNode()) as second:
        other.tree = status_tree(node=2, role="follower", leader=1)

        class Obeying(FakeNode):
            def command(self, command: bytes, timeout_s: float) -> bytes:
                """Make the other node the leader."""
                node.tree = status_tree(role="follower", leader=2, term=4)
                other.tree = status_tree(node=2, leader=2, term=4)
                return super().command(command, timeout_s)

        node.command = Obeying().command  # type: ignore[method-assign]  # only this test's node obeys
        assert run(["leader", "transfer", "2", "--node", admin, "--node", second]) == ExitCode.OK
    expect(capsys.readouterr().out, numbers=True)


def test_a_transfer_to_the_leader_changes_nothing(
    admin: str, node: FakeNode, capsys: pytest.CaptureFixture[str]
) -> None:
    assert run(["leader", "transfer", "1", "--node", admin]) == ExitCode.OK
    expect(capsys.readouterr().out, numbers=True)
    assert node.commands == []


def test_a_transfer_needs_another_voter(leader: str, capsys: pytest.CaptureFixture[str]) -> None:
    problem = failure(capsys, "leader", "transfer", "--node", leader)
    assert (problem["code"], problem["facts"]) == ("cannot_lead", {})


def test_a_token_is_sent(node: FakeNode, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    token = tmp_path / "token"
    token.write_text(f"{TOKEN}\n", encoding="ascii")
    with served(node, TOKEN) as place:
        assert run(["status", "--node", place]) == ExitCode.REFUSED
        expect(capsys.readouterr().err)
        assert run(["status", "--node", place, "--token-file", str(token)]) == ExitCode.OK


@pytest.mark.parametrize(
    "arguments", [["colour"], ["trim"], ["trim", "-1"], ["member", "add", "0"], ["node"]]
)
def test_wrong_usage(arguments: list[str], capsys: pytest.CaptureFixture[str]) -> None:
    assert run(arguments) == ExitCode.USAGE
    assert "Usage" in capsys.readouterr().err


@pytest.mark.parametrize(
    "arguments",
    [[], ["node"], ["dev"], ["status"], ["stat"], ["trim"], ["leader", "transfer"], ["member", "add"]],
)
def test_help_names_the_exit_codes(arguments: list[str], capsys: pytest.CaptureFixture[str]) -> None:
    assert run([*arguments, "--help"]) == ExitCode.OK
    assert EPILOG in " ".join(capsys.readouterr().out.split())


def test_a_wrong_configuration_has_its_own_exit_code(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    file = tmp_path / "node.toml"
    file.write_text("node = 0\n", encoding="utf-8")
    assert run(["node", "--config", str(file)]) == ExitCode.CONFIGURATION
    assert str(file) in capsys.readouterr().err
