"""Permissions on a cluster that requires TLS. Nodes, replicas and clients are real."""

import asyncio
import contextlib
import re
import socket
import ssl
import urllib.error
import urllib.request
from collections.abc import Iterator
from datetime import UTC, datetime
from functools import partial
from http.client import HTTPConnection
from pathlib import Path

import msgspec
import pytest
from sequencer._problems import Problem, problem_of
from sequencer._system._tls import Tls
from sequencer.admin.endpoint import AdminClient
from sequencer.client import Client as AsyncClient
from sequencer.client.blocking import Client
from sequencer.errors import FailedError, NoAnswerError, NotAuthorizedError, RefusedError, UnavailableError
from sequencer.local.setup import free_ports
from sequencer.types import FrameKind, Position, service_id
from sequencer_operator.certificates import new_authority
from support.expected import expect
from support.machines.typed import Divide, Doubled, Quotient
from support.processes.dev_cluster import WAIT_S, sequencer, sequencer_here, wait_for
from support.processes.load import Load
from support.processes.secure_cluster import Certificates, SecureCluster
from support.processes.services import ReplicaProcess

RULES = """
[identities]
monitor = {monitor = true}
desk = {publish = [801], read = ["divider"]}
feed = {publish = [0]}
chain = {publish = [801], read = ["divider", "doubler"]}
half = {publish = [801], read = ["doubler"]}
doubler = {run = "doubler", read = "all", publish = [806]}
stranger = {publish = [801], read = ["other"]}
divider = {run = "divider", read = "all", publish = [802, 803], register = [801]}
"""


def replica(
    cluster: SecureCluster, machine: str, number: int, *options: str, declared: str = "802,803"
) -> ReplicaProcess:
    wrap = (
        "env",
        f"SEQUENCER_TLS_DIR={cluster.certificates.write('divider')}",
        f"SEQUENCER_PUBLISH={declared}",
    )
    return ReplicaProcess(
        cluster,
        machine.lower(),
        number,
        *options,
        machine=f"support.machines.typed:{machine}",
        schemas=(801,) if machine == "Divider" else (),
        wrap=wrap,
    )


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[SecureCluster]:
    with SecureCluster(tmp_path_factory.mktemp("tls"), RULES) as cluster:
        cluster.wait_until_all_agree()
        with replica(cluster, "Divider", 1) as one:
            one.wait_until_ready()
            yield cluster


def client(cluster: SecureCluster, identity: str = "", *, tls: str = "") -> Client:
    return Client(
        list(cluster.addresses.values()),
        cluster=cluster.name,
        tls=cluster.certificates.write(identity) if identity else tls,
    )


@contextlib.contextmanager
def lacks(permission: str, **facts: object) -> Iterator[None]:
    with pytest.raises(NotAuthorizedError, match=f"`{permission}`") as raised:
        yield
    assert {"permission": permission, **facts}.items() <= raised.value.facts.items()


def place(address: str) -> tuple[str, int]:
    host, _, port = address.rpartition(":")
    return host, int(port)


@pytest.mark.parametrize("kind", ["none", "other CA", "other cluster", "unknown identity"])
def test_without_a_valid_certificate_nobody_reads_publishes_or_administers(
    cluster: SecureCluster, kind: str, tmp_path: Path
) -> None:
    own, other = cluster.certificates, Certificates(tmp_path / "other")
    other.trusted = own.trusted
    tls = {
        "none": "",
        "other CA": other.write("operator"),
        "other cluster": own.write("operator", domain="other", name="foreign"),
        "unknown identity": own.write("nobody"),
    }[kind]
    with pytest.raises(NotAuthorizedError) as refused, client(cluster, tls=tls) as one:
        one.open_session("stranger")
    if kind == "other CA":
        expect(refused.value)
    with pytest.raises(NotAuthorizedError), client(cluster, tls=tls) as one:
        list(one.subscribe(Position(0), live=False))
    admin = AdminClient(cluster.configs[cluster.leader()].admin, tls=tls)
    for request in (admin.metrics, admin.status, lambda: admin.send("POST", "/v1/leader/transfer", {})):
        with pytest.raises((RefusedError, FailedError, UnavailableError)):
            request()
    assert AdminClient(cluster.configs[1].admin).is_ready()


@pytest.mark.parametrize("kind", ["no certificate", "TLS 1.2"])
def test_both_ports_end_a_weaker_handshake(cluster: SecureCluster, kind: str) -> None:
    context = ssl.create_default_context(cadata=cluster.certificates.trusted)
    if kind == "TLS 1.2":
        context = Tls(cluster.certificates.write("monitor"), is_server=False).context
        context.minimum_version = context.maximum_version = ssl.TLSVersion.TLSv1_2
    for address in (cluster.configs[1].listen, cluster.configs[1].admin):
        answer = b""
        with (
            socket.create_connection(place(address), WAIT_S) as plain,
            contextlib.suppress(ssl.SSLError, ConnectionError),
            context.wrap_socket(plain, server_hostname="members.test") as secured,
        ):
            secured.sendall(b"GET /healthz HTTP/1.0\r\n\r\n")
            answer = secured.recv(1)
        assert answer == b""


def test_no_other_user_of_the_host_reads_the_log(cluster: SecureCluster) -> None:
    for config in cluster.configs.values():
        files = list((cluster.directory / config.directory).rglob("*"))
        assert files and {one.stat().st_mode & 0o077 for one in files} == {0}


def test_the_letter_case_of_the_domain_does_not_count(cluster: SecureCluster) -> None:
    tls = cluster.certificates.write("feed", domain="TEST", name="capitals")
    with client(cluster, tls=tls) as one, one.open_session("feed/capitals") as session:
        assert session.publish(b"loud")


def test_no_answer_to_a_stranger_contains_the_id_of_the_data(cluster: SecureCluster) -> None:
    """The operator believes a status without TLS only with this id."""
    config = cluster.configs[1]
    for path in ("/healthz", "/readyz", "/v1/status", "/metrics"):
        with contextlib.closing(HTTPConnection(config.admin, timeout=WAIT_S)) as connection:
            connection.request("GET", path)
            assert str(config.data) not in connection.getresponse().read().decode()


def test_an_identity_has_only_its_permissions_and_refusals_name_the_missing_one(
    cluster: SecureCluster,
) -> None:
    async def join_group() -> None:
        async with AsyncClient(
            list(cluster.addresses.values()), cluster=cluster.name, tls=cluster.certificates.write("desk")
        ) as one:
            await one.open_session("desk/2", group=7)

    with client(cluster, "desk") as desk, desk.open_session("desk/1") as session:
        assert session.call("divider", Divide(6, 2), Quotient, timeout_s=WAIT_S) == Quotient(3)
        with lacks("publish", what="schema", id=0):
            session.publish(b"forbidden")
        assert session.call("divider", Divide(8, 2), Quotient, timeout_s=WAIT_S) == Quotient(4)
        with lacks("sessions"):
            desk.open_session("feed/1")
        with lacks("groups"):
            asyncio.run(join_group())
        with lacks("ask"):
            desk.query("divider", Divide(1, 1), Quotient)
        assert {frame.kind for frame in desk.subscribe(Position(0), live=False)} - {FrameKind.PROGRESS} == {
            FrameKind.OUTPUT
        }
    with client(cluster, "feed") as feed, feed.open_session("feed/1") as session:
        session.publish(b"permitted")
        with lacks("read"):
            list(feed.subscribe(Position(0), live=False))
    log = cluster.read_from_disk(cluster.leader(), cluster.wait_until_all_agree())
    assert b"permitted" in log
    assert b"forbidden" not in log


def test_calls_and_filters_show_nothing_that_read_hides(cluster: SecureCluster) -> None:
    def seen(identity: str, *schemas: int) -> set[int]:
        with client(cluster, identity) as reader:
            frames = reader.subscribe(Position(0), schemas=schemas)
            found = set()
            with frames:
                for frame in frames:
                    found.add(frame.schema_id)
                    if frame.payload == msgspec.msgpack.encode(Quotient(7002)):
                        return found
        raise AssertionError

    with client(cluster, "desk") as desk, desk.open_session("desk/3") as session:
        for value, early in ((7001, False), (7002, True)):
            answer = session.call("divider", Divide(value, 1), Quotient, early=early, timeout_s=WAIT_S)
            assert answer == Quotient(value)
    assert seen("divider", 801, 802) == {801, 802}
    assert seen("desk", 801, 802) == {802}
    with client(cluster, "stranger") as stranger, stranger.open_session("stranger/1") as session:

        def position(early: bool) -> Position | None:
            with pytest.raises(NoAnswerError) as raised:
                session.call("divider", Divide(1, 1), Quotient, early=early, timeout_s=1.0)
            assert raised.value.position is None or "`read`" in str(raised.value)
            return raised.value.position

        for early in (False, True):
            wait_for(partial(position, early), "a call that is acknowledged within its timeout")


def test_a_chain_is_followed_only_through_services_that_the_caller_may_read(cluster: SecureCluster) -> None:
    wrap = ("env", f"SEQUENCER_TLS_DIR={cluster.certificates.write('doubler')}", "SEQUENCER_PUBLISH=806")
    machine = "support.machines.typed:Doubler"

    def call(identity: str, timeout_s: float) -> Doubled | Problem | None:
        with client(cluster, identity) as caller, caller.open_session(f"{identity}/1") as session:
            try:
                return session.call(
                    "doubler", Divide(4, 1), Doubled, through=["divider"], timeout_s=timeout_s
                )
            except NoAnswerError as error:
                return error.position and problem_of(error)

    with ReplicaProcess(cluster, "doubler", 1, machine=machine, schemas=(), wrap=wrap) as doubler:
        doubler.wait_until_ready()
        assert call("chain", WAIT_S) == Doubled(8)
        problem = wait_for(partial(call, "half", 1.0), "a call that is acknowledged within its timeout")
    # The caller has seen no output, so the text names no schema.
    assert (
        problem.code == "call_timed_out"
        and "divider" in problem.text
        and not re.search(r"\b802\b", problem.text)
    )
    expect(problem.advice())


def test_calls_of_a_limited_identity_keep_their_answers_when_the_leader_dies(cluster: SecureCluster) -> None:
    leader = cluster.leader()
    followers = [node for node in cluster.configs if node != leader]

    async def story() -> list[Quotient]:
        addresses, tls = list(cluster.addresses.values()), cluster.certificates.write("desk")
        async with AsyncClient(addresses, cluster=cluster.name, tls=tls) as desk:
            session = await desk.open_session("desk/election")
            call = partial(session.call, "divider", answer=Quotient, timeout_s=3 * WAIT_S)
            await call(Divide(1, 1))
            before = cluster.status(leader).positions.end
            # The followers get the messages, but the leader never learns that.
            for node in followers:
                cluster.freeze(node)
            try:
                calls = asyncio.gather(*(call(Divide(number, 1)) for number in range(100)))
                await asyncio.to_thread(
                    wait_for,
                    lambda: (
                        (now := cluster.status(leader)).positions.end > before + 4800
                        or not now.admits
                        or None
                    ),
                    "the leader has the calls, or has stepped down",
                )
                cluster.kill(leader)
            finally:
                for node in followers:
                    cluster.thaw(node)
            return await calls

    assert asyncio.run(story()) == list(map(Quotient, range(100)))
    cluster.start(leader)
    cluster.wait_until_all_agree()


def test_a_limited_identity_learns_of_a_halt_but_not_its_reason(
    cluster: SecureCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    with client(cluster, "desk") as desk, desk.open_session("desk/halt") as session:
        with pytest.raises(NoAnswerError) as raised:
            session.call("divider", Divide(1, 0), Quotient, timeout_s=WAIT_S)
        options = ("--connect", ",".join(cluster.addresses.values()), "--cluster", cluster.name)
        monkeypatch.setenv("SEQUENCER_TLS_DIR", cluster.certificates.write("operator"))
        assert (
            sequencer_here("service", "skip", "divider", str(raised.value.position), *options).returncode == 0
        )
        assert session.call("divider", Divide(6, 2), Quotient, timeout_s=WAIT_S) == Quotient(3)
    assert raised.value.kind == "service_halted"
    assert "ZeroDivisionError" not in str(raised.value)


def test_a_client_keeps_the_identity_that_the_variable_had_at_its_start(
    cluster: SecureCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("SEQUENCER_TLS_DIR", cluster.certificates.write("feed"))
    with Client(list(cluster.addresses.values()), cluster=cluster.name) as feed:
        monkeypatch.setenv("SEQUENCER_TLS_DIR", cluster.certificates.write("divider"))
        with lacks("read"):
            list(feed.subscribe(Position(0), live=False))


def test_administration_is_logged_with_its_identity(
    cluster: SecureCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monitor = AdminClient(cluster.configs[1].admin, tls=cluster.certificates.write("monitor"))
    assert "sequencer_plain_programs 0.0" in monitor.metrics()
    with pytest.raises((RefusedError, FailedError), match=r"'monitor'.*`administer`"):
        monitor.send("POST", "/v1/leader/transfer", {})
    options = ("--connect", ",".join(cluster.addresses.values()), "--cluster", cluster.name)
    monkeypatch.setenv("SEQUENCER_TLS_DIR", cluster.certificates.write("feed"))
    assert sequencer("publish", "no administration", *options).returncode == 0
    monkeypatch.setenv("SEQUENCER_TLS_DIR", cluster.certificates.write("divider"))
    assert "`administer`" in sequencer_here("service", "skip", "divider", "4096", *options).stderr
    monkeypatch.setenv("SEQUENCER_TLS_DIR", cluster.certificates.write("operator"))
    assert sequencer_here("service", "snapshot", "divider", *options).returncode == 0

    def has_all() -> bool | None:
        lines = [
            line
            for node in cluster.configs
            for line in cluster.log_text(node).splitlines()
            if "administrative" in line
        ]
        wanted = (("monitor", "not_permitted"), ("divider", "not_permitted"), ("operator", "SnapshotMarker"))
        return all(any(who in line and what in line for line in lines) for who, what in wanted) or None

    wait_for(has_all, "the audit lines")


def test_an_image_cannot_exceed_what_is_declared(cluster: SecureCluster) -> None:
    with (
        replica(cluster, "Divider", 2, declared="802") as undeclared,
        replica(cluster, "Drifter", 1) as other,
    ):
        assert undeclared.wait() != 0
        assert re.search(r"Rest\D+803", undeclared.text())
        other.wait_for_text("`run`")


def test_only_the_leader_gives_a_verdict_and_only_to_an_administrator(cluster: SecureCluster) -> None:
    def get(node: int, identity: str, path: str) -> dict:
        endpoint = AdminClient(cluster.configs[node].admin, tls=cluster.certificates.write(identity))
        return endpoint.send("GET", f"/v1/services/{service_id('divider')}{path}", None)

    with replica(cluster, "Divider", 4) as one:
        one.wait_until_ready()
        cluster.wait_until_all_agree()
        leader = cluster.leader()
        assert get(leader, "monitor", "")["name"] == "divider"
        with pytest.raises(RefusedError, match="`administer`"):
            get(leader, "monitor", "/verdict")
        assert not get(leader, "operator", "/verdict")["is_ready"]
        with pytest.raises(RefusedError, match=rf"\b{leader}\b") as refusal:
            get(leader % 3 + 1, "operator", "/verdict")
        assert (refusal.value.kind, refusal.value.facts["leader"]) == ("not_leader", leader)


def test_a_replica_serves_only_probes_without_a_certificate(cluster: SecureCluster) -> None:
    address = f"127.0.0.1:{free_ports(1)[0]}"

    def status(path: str, identity: str = "") -> int:
        context = Tls(cluster.certificates.write(identity), is_server=False).context if identity else None
        try:
            with urllib.request.urlopen(  # noqa: S310
                f"http{'s' if identity else ''}://{address}{path}", timeout=WAIT_S, context=context
            ):
                return 200
        except urllib.error.HTTPError as error:
            with error:
                return error.code

    with replica(cluster, "Divider", 3, "--metrics", address) as one:
        one.wait_until_ready()
        assert {status("/healthz"), status("/metrics", "monitor")} == {200}
        assert {status("/metrics"), status("/"), status("/metrics", "desk")} == {403}


def test_unfinished_handshakes_lock_nobody_out(cluster: SecureCluster) -> None:
    leader = cluster.leader()
    with contextlib.ExitStack() as stack:
        addresses = (cluster.configs[leader].listen, cluster.configs[leader].admin) * 150
        idle = [stack.enter_context(socket.create_connection(place(one), WAIT_S)) for one in addresses]
        for one in idle[-20:]:
            one.send(b"\x16\x03\x01\x3f\xff")
        assert cluster.admin(leader).status().node == leader
        with client(cluster, "desk") as desk, desk.open_session("desk/3") as session:
            assert session.call("divider", Divide(2, 2), Quotient, timeout_s=WAIT_S) == Quotient(1)
        for one in idle:
            with contextlib.suppress(ConnectionError):
                while one.recv(4096):
                    pass


def test_a_withdrawn_permission_ends_on_open_connections_and_broken_rules_change_nothing(
    cluster: SecureCluster,
) -> None:
    before = cluster.rules
    cluster.rules += "[identities.guest]\npublish = [0, 801]\n"
    cluster.renew()
    with client(cluster, "guest") as guest, guest.open_session("guest/1") as session:
        cluster.certificates.write("members", "[identities", name=str(leader := cluster.leader()))
        assert "access.toml" in wait_for(
            lambda: cluster.admin(leader).status().process.reload_error or None, "the error"
        )
        cluster.wait_for_log(leader, "access.toml")
        session.publish(b"still")
        cluster.rules = before + "[identities.guest]\npublish = [801]\n"
        cluster.renew()
        with lacks("publish"):
            session.publish(b"no more")


def test_members_say_that_they_refuse_each_other(cluster: SecureCluster, tmp_path: Path) -> None:
    """Files of another CA fit together, so only a connection shows the mistake."""
    away = next(node for node in cluster.configs if node != cluster.leader())
    directory = cluster.certificates.directory / str(away)
    cluster.kill(away)
    directory.unlink()
    directory.symlink_to(Certificates(tmp_path / "other").write("members", cluster.rules))
    cluster.start(away)

    def is_logged() -> bool:
        return any(
            re.search(r"level=error .*TLS.* member=\d why=", cluster.log_text(node))
            for node in cluster.configs
        )

    wait_for(is_logged, "a refusal in the log")
    cluster.renew(away)
    cluster.wait_until_all_agree()

    def is_forgotten() -> bool | None:
        return not any(cluster.admin(node).status().tls.refusals for node in cluster.configs) or None

    wait_for(is_forgotten, "the end of the refusals")


def test_the_ca_changes_under_load_and_an_expired_renewal_changes_nothing(tmp_path: Path) -> None:
    with SecureCluster(tmp_path, "") as cluster:
        cluster.wait_until_all_agree()
        certificates = cluster.certificates
        old, new = certificates.authority, new_authority(datetime.now(UTC), 100)
        # Nobody renews this certificate, so its subscription could not connect again.
        with (
            client(cluster, tls=certificates.write("operator", name="old")) as reader,
            reader.subscribe(Position(0)) as frames,
            Load(cluster, rate_per_s=200, client=cluster.client) as load,
        ):
            next(frames)
            for authority, trusted in (
                (old, old.chain + new.chain),
                (new, old.chain + new.chain),
                (new, new.chain),
            ):
                certificates.authority, certificates.trusted = authority, trusted
                certificates.write("operator")
                cluster.renew()
            end = cluster.admin(cluster.leader()).status().positions.commit
            assert any(frame.at > end for frame in frames)
            with pytest.raises(NotAuthorizedError):
                reader.open_session("late")
            load.finish("change of the CA")
        away = 3
        cluster.start(1, 2, away)
        cluster.wait_until_all_agree()
        certificates.write("members", cluster.rules, age_days=2, name=str(away))
        expect(wait_for(lambda: cluster.admin(away).status().process.reload_error or None, "the error"))
        cluster.wait_for_log(away, "expired")
        assert cluster.admin(away).status().node == away
        with Client(
            [cluster.addresses[away]], cluster=cluster.name, tls=certificates.write("operator")
        ) as one:
            assert next(iter(one.subscribe(Position(0), live=False)))
            # Neither side has taken its expired renewal.
            certificates.write("operator", age_days=2)
            assert next(iter(one.subscribe(Position(0), live=False)))
