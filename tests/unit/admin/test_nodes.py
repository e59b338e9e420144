"""Finding nodes and the leader, and who gets the token. The transport has prepared answers; time is simulated."""

import json
import re
from uuid import UUID

import pytest
from sequencer.admin import Admin, Connection
from sequencer.environment import Clock, Environment, Response, Transport
from sequencer.errors import FailedError, UnavailableError
from sequencer.monitoring import diagnose
from sequencer.node.config import NodeConfig, PeerAddress
from sequencer.node.peer_endpoints import admin_endpoint_of, cluster_digest
from support.expected import expect_error

OURS, THEIRS = UUID(int=1), UUID(int=2)
TOKEN = 32 * "t"


class Network(Transport, Clock):
    """Nodes 1 to 3 at the hosts n1 to n3, of which node 2 leads."""

    def __init__(self, *, foreign=(), released=(), silent=()):
        self.foreign, self.released, self.silent = foreign, released, silent
        self.got_token, self.now = set(), 0.0

    def monotonic(self):
        return self.now

    def sleep(self, seconds):
        self.now += seconds

    def request(self, method, url, *, headers, **_):
        node = int(url.removeprefix("http://n")[0])
        if node in self.silent:
            raise UnavailableError(f"{url} does not respond.", retry_after_s=1.0)
        if "authorization" in headers:
            self.got_token.add(node)
        cluster, is_new = THEIRS if node in self.foreign else OURS, node not in self.released
        if url.endswith("/readyz"):
            return Response(
                200, json.dumps({"cluster_digest": cluster_digest(cluster)} if is_new else {}).encode()
            )
        members = [
            {"id": one, "role": "voter", "data": str(UUID(int=one)), "address": f"n{one}:7400"}
            | ({"admin": f"n{one}:7401"} if is_new and one != node else {})
            for one in (1, 2, 3)
        ]
        status = {"cluster": str(cluster), "node": node, "data": str(UUID(int=node)), "term": 1, "leader": 2}
        status |= {"role": "leader" if node == 2 else "follower", "is_voter": True, "is_caught_up": True}
        status |= {"positions": dict.fromkeys(("start", "snapshot", "commit", "durable", "end"), 0)}
        return Response(
            200, json.dumps(status | {"durability": "fsync", "idle": "wait", "members": members}).encode()
        )

    def connect(self, *_, **__):
        raise FailedError("These nodes serve no log.")

    def admin(self, *endpoints, cluster=""):
        connection = Connection(admin_endpoints=endpoints, cluster=cluster, token=TOKEN)
        return Admin(connection, Environment(clock=self, transport=self))


def test_one_follower_leads_to_the_leader_and_the_log():
    network = Network()
    admin = network.admin("n1:7401")
    assert (admin.leader().node, network.got_token) == (2, {1, 2})
    assert [one.node for one in admin.status().statuses] == [1, 2, 3]
    assert (admin.resolved().cluster, admin.resolved().addresses) == (
        str(OURS),
        ("n1:7400", "n2:7400", "n3:7400"),
    )


@pytest.mark.parametrize(
    "network",
    [
        pytest.param({"foreign": [2]}, id="foreign"),
        pytest.param({"released": [2]}, id="released"),
        pytest.param({"silent": [2]}, id="silent"),
        pytest.param({"released": [1, 2, 3]}, id="all released"),
    ],
)
def test_an_unlisted_endpoint_gets_the_token_only_after_it_has_named_the_cluster(network):
    network = Network(**network)
    with expect_error((UnavailableError, FailedError), numbers=True):
        network.admin("n1:7401").leader()
    assert network.got_token == {1}


def test_a_transfer_does_not_say_that_a_lost_leader_continues():
    class Dying(Network):
        def request(self, method, url, **more):
            if method != "POST":
                return super().request(method, url, **more)
            self.silent = (1, 2, 3)
            return Response(200, b'{"outcome": "started"}')

    with expect_error(UnavailableError):
        Dying().admin("n1:7401").transfer_leadership()


def test_listed_nodes_of_an_older_release_work():
    assert Network(released=[1, 2, 3]).admin("n1:7401", "n2:7401", cluster=str(OURS)).leader().node == 2


def test_a_listed_node_of_another_cluster_ends_the_command():
    network = Network(foreign=[2])
    with expect_error(FailedError):
        network.admin("n2:7401", cluster=str(OURS)).trim(64)
    assert network.got_token == set()
    with expect_error(FailedError) as raised:
        Network(foreign=[2], released=[2]).admin("n1:7401", "n2:7401").trim(64)
    assert re.search(f"{THEIRS}.*{OURS}", str(raised.value))


def test_the_log_is_not_used_if_the_listed_nodes_belong_to_two_clusters():
    with expect_error(FailedError) as raised:
        Network(foreign=[2]).admin("n1:7401", "n2:7401").resolved()
    assert "n2:7401" in str(raised.value)
    assert Network(silent=[2]).admin("n1:7401", "n2:7401").resolved().cluster == str(OURS)


def test_doctor_asks_to_list_a_node_of_an_older_release():
    network = Network(released=[3])
    admin = network.admin("n1:7401")
    findings = diagnose(admin.connection, environment=admin.environment).findings
    (found,) = [one for one in findings if "n3:7401" in one.text]
    assert (found.verdict, found.code) == ("unknown", "not_listed")


def test_a_silent_member_is_reported_once():
    for listed in (["n1:7401"], ["n1:7401", "n3:7401"], ["n1:7401", "n3.example:7401"]):
        nodes = Network(silent=[3]).admin(*listed).status().nodes
        assert sorted(one.status.node if one.status else 0 for one in nodes) == [0, 1, 2]


@pytest.mark.parametrize(
    ("own", "written", "address", "expected"),
    [
        ("0.0.0.0:7401", "", "10.0.0.2:7400", "10.0.0.2:7401"),
        ("[::]:7401", "", "[fd00::2]:7400", "[fd00::2]:7401"),
        ("0.0.0.0:7401", "", "10.0.0.2:8400", None),
        ("0.0.0.0:7401", "", None, None),
        ("127.0.0.1:7401", "", "10.0.0.2:7400", None),
        ("", "", "10.0.0.2:7400", None),
        ("127.0.0.1:7401", "other:9", "10.0.0.2:7400", "other:9"),
    ],
)
def test_the_admin_endpoint_that_a_node_names_for_a_member(own, written, address, expected):
    peers = (PeerAddress(id=2, address="10.0.0.2:7400", admin=written),)
    config = NodeConfig(
        cluster=OURS, node=1, data=OURS, directory="d", listen="10.0.0.1:7400", admin=own, peers=peers
    )
    assert admin_endpoint_of(config, 2, address) == expected
