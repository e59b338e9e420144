"""The admin endpoint: the effect of each path, the answers, and authorization.

Input: requests to the real application of a stepped node; no socket is opened. A scripted node provides the states and
refusals that need several members or another release.
"""

import json
from base64 import b64decode
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from sequencer._native import CoreState
from sequencer.errors import RejectedError
from sequencer.node import logs
from sequencer.node.admin import make_admin
from sequencer.node.health_log import SILENCE_S_MAX
from sequencer.node.metrics import NodeCollector, make_registry
from sequencer.node.saved_state import read_saved_state
from starlette.testclient import TestClient
from support.expected import expect
from support.fakes.node import DATA, FakeNode, status_tree
from support.stepped.cluster import SteppedCluster

TOKEN = 32 * "t"


@pytest.fixture
def cluster() -> SteppedCluster:
    """Return a cluster of one voter."""
    return SteppedCluster()


@pytest.fixture
def client(cluster: SteppedCluster) -> Iterator[TestClient]:
    """Return a client without a token."""
    with TestClient(make_admin(cluster.surface, token=None)) as client:
        yield client


@pytest.fixture
def node() -> FakeNode:
    """Return a scripted leader of three nodes."""
    return FakeNode()


@pytest.fixture
def scripted(cluster: SteppedCluster, node: FakeNode) -> Iterator[TestClient]:
    """Return a client of the scripted node."""
    with TestClient(make_admin(replace(cluster.surface, node=node), token=None)) as client:
        yield client


def take_lease(client: TestClient) -> dict[str, int]:
    taken = client.post("/v1/lease", json={}).json()
    return {"session": taken["session"], "epoch": taken["epoch"], "operation": taken["next_operation"]}


@pytest.mark.parametrize(
    ("path", "body", "result"),
    [
        ("/v1/leader/transfer", {"to": 2}, "not_a_member"),
        ("/v1/members", {"id": 4, "data": DATA[0]}, "admitted"),
        ("/v1/members/4/promote", {}, "not_a_member"),
        ("/v1/trim", {"floor": 123}, "trim_held"),
        ("/v1/claim/give-up", {"term": 2, "position": 64}, "claim_mismatch"),
        ("/v1/checkpoint", {}, "admitted"),
    ],
)
def test_a_change_reaches_the_core_only_with_the_newest_lease(
    path: str, body: dict[str, Any], result: str, client: TestClient, cluster: SteppedCluster
) -> None:
    stale, lease = take_lease(client), take_lease(client)
    end = cluster.log.end
    refused = client.post(path, json={**body, "lease": stale})
    assert (refused.status_code, refused.json()["kind"], cluster.log.end) == (409, "stale_epoch", end)
    answer = client.post(path, json={**body, "lease": lease}).json()
    assert answer["outcome" if answer["ok"] else "kind"] == result
    assert (cluster.log.end > end) == answer["ok"]


def test_a_removal_takes_its_lease_from_the_query(client: TestClient, cluster: SteppedCluster) -> None:
    added = client.post("/v1/members", json={"id": 2, "data": DATA[1]}).json()
    frame = cluster.log.frames()[-1]
    assert added == {
        "ok": True,
        "outcome": "admitted",
        "facts": {"position": frame.at, "timestamp_ns": frame.timestamp_ns},
    }
    stale, lease = take_lease(client), take_lease(client)
    assert client.delete("/v1/members/2", params=stale).json()["kind"] == "stale_epoch"
    response = client.delete("/v1/members/2?session=7&epoch=2")
    assert response.status_code == 400
    expect(response.json()["message"])
    assert [(one.id, str(one.data)) for one in cluster.status().members[1:]] == [(2, DATA[1])]
    assert client.delete("/v1/members/2", params=lease).status_code == 200
    assert [one.id for one in cluster.status().members] == [1]


def test_a_lease_says_which_operation_is_next(client: TestClient) -> None:
    first = take_lease(client)
    assert client.post("/v1/members", json={"id": 2, "data": DATA[1], "lease": first}).status_code == 200
    assert take_lease(client) == first | {"epoch": first["epoch"] + 1, "operation": first["operation"] + 1}


@pytest.mark.parametrize(
    ("kind", "is_retryable", "status"),
    [
        ("stale_epoch", False, 409),
        ("not_leader", True, 409),
        ("change_pending", True, 409),
        ("trim_held", True, 409),
        ("not_ready", True, 503),
        ("handing_over", True, 503),
        ("log_full", True, 503),
        ("malformed", False, 400),
        ("out_of_range", False, 400),
        ("a_kind_of_the_next_release", False, 409),
    ],
)
def test_refusals_keep_their_facts(
    kind: str, is_retryable: bool, status: int, scripted: TestClient, node: FakeNode
) -> None:
    node.answer = {"refusal": kind, "message": "no", "is_retryable": is_retryable, "facts": {"leader": 2}}
    response = scripted.post("/v1/trim", json={"floor": 1})
    assert response.status_code == status
    expected = {
        "ok": False,
        "kind": kind,
        "message": "no",
        "is_retryable": is_retryable,
        "facts": {"leader": 2},
    }
    assert response.json() == expected


def test_a_node_that_does_not_answer_is_unavailable(client: TestClient, cluster: SteppedCluster) -> None:
    cluster.kill_node()
    for response in (client.get("/v1/status"), client.post("/v1/trim", json={"floor": 1})):
        assert response.status_code == 503
        assert response.headers["retry-after"] == "1"
        assert response.json()["kind"] == "unavailable"
        assert response.json()["is_retryable"] is True


def test_a_command_that_the_node_does_not_know_is_malformed(scripted: TestClient, node: FakeNode) -> None:
    node.answer = RejectedError("the command is not understood")
    response = scripted.post("/v1/trim", json={"floor": 1})
    assert (response.status_code, response.json()["kind"]) == (400, "malformed")


@pytest.mark.parametrize(
    "body",
    [
        {},
        {"floor": -1},
        {"floor": "one"},
        {"floor": 1, "colour": 2},
        {"floor": 1, "lease": {"session": 1, "epoch": 1}},
        [],
    ],
)
def test_wrong_bodies_are_refused_in_the_same_form(body: object, client: TestClient) -> None:
    response = client.post("/v1/trim", json=body)
    assert response.status_code == 400
    assert response.json()["kind"] == "malformed"
    assert response.json().keys() == {"ok", "kind", "message", "is_retryable", "facts"}


def test_what_is_not_there_is_refused_in_the_same_form(client: TestClient) -> None:
    for response, kind in (
        (client.get("/v1/nothing"), "not_found"),
        (client.put("/v1/status"), "method_not_allowed"),
        (client.post("/v1/trim", content=b"{"), "malformed"),
    ):
        assert response.json()["kind"] == kind, response.text


def test_the_status_is_passed_on(client: TestClient, cluster: SteppedCluster) -> None:
    tree = json.loads(cluster.node.status())
    members = [one | {"admin": None} for one in tree["members"]]
    assert client.get("/v1/status").json() == tree | {
        "members": members,
        "process": None,
        "performance": None,
    }


def test_the_saved_state_is_the_snapshot_of_the_core(client: TestClient, cluster: SteppedCluster) -> None:
    refused = client.get("/v1/saved-state")
    assert (refused.status_code, refused.json()["kind"]) == (503, "unavailable")
    position = cluster.end_segment()
    found = client.get("/v1/saved-state").json()
    assert found["position"] == CoreState(b64decode(found["snapshot"])).position == position


def test_the_newest_saved_state_is_read_without_its_header(tmp_path: Path) -> None:
    (tmp_path / "log").mkdir()
    for position in (640, 1280):
        path = tmp_path / "log" / f"snapshot-{position:020}"
        path.write_bytes(bytes(512) + f"state at {position}".encode())
    (tmp_path / "log" / "snapshot-00000000000000009999.tmp").write_bytes(b"half a file")
    found = read_saved_state(tmp_path)
    assert (found.position, found.snapshot) == (1280, b"state at 1280")


def test_health_is_about_this_process_alone(
    scripted: TestClient, node: FakeNode, cluster: SteppedCluster
) -> None:
    node.tree = status_tree(role="follower", leader=None, is_caught_up=False)
    assert scripted.get("/healthz").text == "ok\n"
    cluster.jump(SILENCE_S_MAX + 0.1)
    assert scripted.get("/healthz").status_code == 503


@pytest.mark.parametrize(
    ("changes", "status"),
    [
        ({}, 200),
        ({"is_caught_up": False}, 503),
        ({"handing_over_to": 2}, 503),
        ({"role": "follower", "leader": 2}, 200),
        ({"role": "follower", "leader": None}, 503),
        ({"role": "follower", "leader": 2, "is_caught_up": False}, 503),
        ({"role": "candidate", "leader": None}, 503),
        ({"role": "halted", "leader": None}, 503),
    ],
)
def test_readiness_is_about_serving(
    changes: dict[str, object], status: int, scripted: TestClient, node: FakeNode
) -> None:
    node.tree = status_tree(**changes)
    response = scripted.get("/readyz")
    assert response.status_code == status
    assert response.json()["is_ready"] is (status == 200)
    node.tree = None
    assert scripted.get("/readyz").status_code == 503


def test_a_token_is_asked_for_but_by_probes(cluster: SteppedCluster) -> None:
    with TestClient(make_admin(cluster.surface, token=TOKEN)) as client:
        assert client.get("/healthz").status_code == 200
        assert client.get("/readyz").status_code == 200
        for headers in ({}, {"authorization": "Bearer wrong"}, {"authorization": TOKEN}):
            for response in (
                client.get("/v1/status", headers=headers),
                client.get("/metrics", headers=headers),
                client.post("/v1/trim", json={"floor": 1}, headers=headers),
            ):
                assert response.status_code == 401
                assert response.headers["www-authenticate"] == "Bearer"
                assert response.json()["kind"] == "not_authorized"
        good = {"authorization": f"Bearer {TOKEN}"}
        assert client.get("/v1/status", headers=good).status_code == 200
        assert client.post("/v1/checkpoint", json={}, headers=good).status_code == 200


def test_without_a_token_web_pages_give_no_orders(client: TestClient, cluster: SteppedCluster) -> None:
    end = cluster.log.end
    response = client.post("/v1/checkpoint", json={}, headers={"origin": "https://example.com"})
    assert (response.status_code, response.json()["kind"]) == (403, "forbidden")
    assert cluster.log.end == end


def test_the_log_level_is_set(client: TestClient) -> None:
    before = logs.current_level()
    try:
        assert client.put("/v1/log-level", json={"level": "debug"}).json() == {"level": "debug"}
        assert logs.current_level() is logs.LogLevel.DEBUG
        assert client.put("/v1/log-level", json={"level": "loud"}).status_code == 400
    finally:
        logs.set_level(before)


def test_metrics_are_served_as_text(cluster: SteppedCluster) -> None:
    registry = make_registry(NodeCollector(status=cluster.status, counters=lambda: {"turns": 5}))
    with TestClient(make_admin(replace(cluster.surface, registry=registry), token=None)) as client:
        response = client.get("/metrics")
    assert response.headers["content-type"].startswith("text/plain; version=0.0.4")
    assert "sequencer_turns_total 5.0" in response.text.splitlines()
    assert f"sequencer_commit_position_bytes {cluster.log.end}.0" in response.text.splitlines()
