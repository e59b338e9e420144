"""Certificates that cannot work: at a start, at a renewal, and in the errors of commands.

Certificates, the native checks, and the admin endpoint on loopback are real; the native node behind it is a fake.
"""

import asyncio
import contextlib
import http.client
import logging
import re
from datetime import UTC, datetime, timedelta

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from cryptography.x509.oid import ExtendedKeyUsageOID
from prometheus_client import CollectorRegistry
from sequencer._system._tls import Tls
from sequencer.admin.endpoint import AdminClient
from sequencer.cli.app import run
from sequencer.cli.exits import ExitCode
from sequencer.errors import ConfigError
from sequencer.hosting._probes import serve_probes
from sequencer.node.access import Access
from sequencer.node.config_file import parse_config
from sequencer.node.process import bind_admin, serve
from support.expected import expect, expect_error
from support.fakes.node import CLUSTER, DATA, FakeNode
from support.processes.dev_cluster import sequencer, wait_for

SERVER, CLIENT = ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH
DAY = timedelta(1)
RULES = "[identities.desk]\nadminister = true\n"


def certificate(name, key, issuer, signer, *, begin=-DAY, end=DAY, is_ca=False, usages=(), digest=None):
    now = datetime.now(UTC)
    made = (
        x509.CertificateBuilder()
        .subject_name(x509.Name.from_rfc4514_string(f"CN={name}"))
        .issuer_name(x509.Name.from_rfc4514_string(f"CN={issuer}"))
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(now + begin if isinstance(begin, timedelta) else begin)
        .not_valid_after(now + end if isinstance(end, timedelta) else end)
        .add_extension(x509.BasicConstraints(ca=is_ca, path_length=None), critical=True)
        .add_extension(x509.SubjectAlternativeName([x509.DNSName(name)]), critical=False)
    )
    if usages:
        made = made.add_extension(x509.ExtendedKeyUsage(usages), critical=False)
    digest = None if isinstance(signer, ed25519.Ed25519PrivateKey) else digest or hashes.SHA256()
    return made.sign(signer, digest).public_bytes(Encoding.PEM)


class Authority:
    def __init__(self, name="ca", key=None, parent=None):
        self.name, self.key = name, key or ec.generate_private_key(ec.SECP256R1())
        parent = parent or self
        self.pem = certificate(name, self.key, parent.name, parent.key, is_ca=True)

    def write(self, directory, name, *, trusts=None, **fields):
        key = ec.generate_private_key(ec.SECP256R1())
        directory.mkdir(exist_ok=True)
        (directory / "ca.crt").write_bytes((trusts or self).pem)
        (directory / "tls.crt").write_bytes(certificate(name, key, self.name, self.key, **fields) + self.pem)
        (directory / "tls.key").write_bytes(
            key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
        )
        (directory / "access.toml").write_text(RULES, encoding="utf-8")
        return str(directory)


CA = Authority()
LEAP_DAY = datetime(2024, 2, 29, 23, 59, 58, tzinfo=UTC)
FLAWS_OF_ALL = [
    pytest.param(CA, {"begin": LEAP_DAY - DAY, "end": LEAP_DAY}, id="expired"),
    pytest.param(CA, {"begin": DAY / 24}, id="not valid yet"),
    pytest.param(CA, {"is_ca": True}, id="CA"),
    pytest.param(CA, {"usages": [SERVER]}, id="no clientAuth"),
    pytest.param(CA, {"digest": hashes.SHA512()}, id="SHA-512"),
    pytest.param(Authority(key=ec.generate_private_key(ec.SECP521R1())), {}, id="P-521"),
]
FLAWS_OF_MEMBERS = [
    pytest.param(CA, {"usages": [CLIENT]}, id="no serverAuth"),
    pytest.param(Authority("other"), {"trusts": CA}, id="other CA"),
    pytest.param(Authority(), {"trusts": CA}, id="other CA of the same name"),
]


@pytest.mark.parametrize(("issuer", "fields"), FLAWS_OF_ALL + FLAWS_OF_MEMBERS)
def test_a_node_neither_starts_with_it_nor_takes_it_as_a_renewal(tmp_path, caplog, issuer, fields):
    access, applied = Access(CA.write(tmp_path, "members.main")), []
    before = access.tls
    issuer.write(tmp_path, "members.main", **fields)
    with expect_error(ConfigError, numbers="end" in fields):
        Access(str(tmp_path))
    for _ in range(2):
        access.refresh(applied.append)
    assert (access.tls, applied) == (before, [])
    (logged,) = (one.facts["why"] for one in caplog.records if one.levelno == logging.ERROR)
    expect(logged, numbers="end" in fields)
    CA.write(tmp_path, "members.main")
    access.refresh(applied.append)
    assert len(applied) == 1


def test_a_refused_node_has_not_initialised_its_directory(tmp_path):
    tls = CA.write(tmp_path / "members", "members.main", end=-DAY / 2)
    (tmp_path / "node.toml").write_text(
        f'cluster = "{CLUSTER}"\nnode = 1\ndata = "{DATA[0]}"\nfounders = [{{id = 1, data = "{DATA[0]}"}}]\n'
        f'directory = "data"\nlisten = "127.0.0.1:0"\nadmin = ""\ntls_directory = "{tls}"\n',
        encoding="utf-8",
    )
    done = sequencer("node", "--init", "--stop-with-stdin", "--config", str(tmp_path / "node.toml"))
    assert done.returncode == ExitCode.CONFIGURATION
    expect(done.stderr.splitlines()[-1])
    assert not (tmp_path / "data").exists()


@pytest.mark.parametrize(("issuer", "fields"), FLAWS_OF_ALL)
def test_programs_do_not_start_with_it(tmp_path, monkeypatch, capsys, issuer, fields):
    monkeypatch.setenv("SEQUENCER_TLS_DIR", issuer.write(tmp_path, "desk.main", **fields))
    with expect_error(ConfigError, numbers="end" in fields):
        serve_probes(CollectorRegistry(), {}, "127.0.0.1:0")
    for command in (
        ["status", "--node", "127.0.0.1:9"],
        ["leader", "transfer", "--node", "127.0.0.1:9"],
        ["subscribe", "--connect", "127.0.0.1:9", "--cluster", CLUSTER],
    ):
        assert run(command) == ExitCode.CONFIGURATION
        expect(capsys.readouterr().err, numbers="end" in fields)


@pytest.mark.parametrize(("issuer", "fields"), FLAWS_OF_MEMBERS)
def test_a_client_needs_no_server_usage_and_need_not_trust_its_own_ca(tmp_path, issuer, fields):
    assert Tls(issuer.write(tmp_path, "desk.main", **fields), is_server=False).domain == "main"


def test_usual_issuers_are_accepted(tmp_path):
    keys = ec.generate_private_key(ec.SECP384R1()), ed25519.Ed25519PrivateKey.generate()
    for key in (*keys, rsa.generate_private_key(65537, 2048)):
        inner = Authority("inner", key, parent=CA)
        for trusts in (CA, inner):
            Access(inner.write(tmp_path, "members.main", trusts=trusts, usages=[SERVER, CLIENT]))


def test_the_clock_of_the_issuer_may_be_slightly_ahead(tmp_path):
    access, applied = Access(CA.write(tmp_path, "members.main", begin=timedelta(minutes=4))), []
    begin = datetime.now(UTC).replace(microsecond=0) + timedelta(seconds=2)
    CA.write(tmp_path, "members.main", begin=begin)
    # The old certificate stays for as long as others would refuse the new one.
    wait_for(
        lambda: access.refresh(lambda _: applied.append(datetime.now(UTC))) or applied or None, "the renewal"
    )
    assert applied[0] >= begin


def test_emptied_rules_remove_no_identity(tmp_path, caplog):
    access = Access(CA.write(tmp_path, "members.main"))
    (tmp_path / "access.toml").write_bytes(b"")
    access.refresh(lambda _: None)
    assert "desk" in access.rules.identities
    expect(caplog.records[-1].facts["why"])
    (tmp_path / "access.toml").write_bytes(b"[identities]")
    access.refresh(lambda _: None)
    assert "desk" not in access.rules.identities


def test_metrics_keep_their_certificate_after_a_bad_renewal(tmp_path, monkeypatch):
    monkeypatch.setenv("SEQUENCER_TLS_DIR", CA.write(tmp_path / "own", "service.main"))
    context = Tls(CA.write(tmp_path / "monitor", "monitor.main"), is_server=False).context
    with serve_probes(CollectorRegistry(), {}, "127.0.0.1:0") as server:
        try:
            CA.write(tmp_path / "own", "service.main", end=-DAY / 2)
            connection = http.client.HTTPSConnection("127.0.0.1", server.server_port, context=context)
            with contextlib.closing(connection):
                connection.request("GET", "/metrics")
                assert connection.getresponse().status == 200
        finally:
            server.shutdown()


def test_metrics_need_a_certificate_also_if_no_variable_names_the_directory(tmp_path):
    with serve_probes(
        CollectorRegistry(), {}, "127.0.0.1:0", tls=CA.write(tmp_path, "service.main")
    ) as server:
        try:
            with contextlib.closing(
                http.client.HTTPConnection("127.0.0.1", server.server_port)
            ) as connection:
                connection.request("GET", "/metrics")
                assert connection.getresponse().status == 403
        finally:
            server.shutdown()


def test_any_identity_of_the_cluster_reads_the_status_of_a_waiting_program_and_no_other_page(tmp_path):
    pages = dict.fromkeys(("/secondary",), lambda _query: b"{}")

    def status(name, path):
        context = Tls(CA.write(tmp_path / name, name), is_server=False).context
        connection = http.client.HTTPSConnection("127.0.0.1", server.server_port, context=context)
        with contextlib.closing(connection):
            connection.request("GET", path)
            return connection.getresponse().status

    with serve_probes(
        CollectorRegistry(), {}, "127.0.0.1:0", pages, tls=CA.write(tmp_path, "service.main")
    ) as server:
        try:
            assert status("admin.main", "/secondary") == 200
            assert status("admin.other", "/secondary") == 403
        finally:
            server.shutdown()


@pytest.fixture
def ask(tmp_path):
    """Returns a function that runs a step with the address of an admin endpoint that requires TLS."""
    access = Access(CA.write(tmp_path / "members", "members.main"))
    config = parse_config(
        f'cluster = "{CLUSTER}"\nnode = 1\ndata = "{DATA[0]}"\n'
        'directory = "absent"\nlisten = "127.0.0.1:0"\ninsecure = true\n'
    )

    async def serve_during(step):
        bound = bind_admin("127.0.0.1:0")
        address = "{}:{}".format(*bound.getsockname())
        bound.listen()
        served = asyncio.create_task(
            serve(FakeNode, config, token=None, admin_socket=bound, stop_at_end_of=None, access=access)
        )
        try:
            await asyncio.to_thread(
                wait_for, lambda: AdminClient(address, tls="").is_ready() or None, "the node"
            )
            return await asyncio.to_thread(step, address)
        finally:
            served.cancel()
            await asyncio.gather(served, return_exceptions=True)

    return lambda step: asyncio.run(serve_during(step))


@pytest.mark.parametrize("command", [["status"], ["leader", "transfer"]], ids=" ".join)
@pytest.mark.parametrize(
    ("issuer", "fields"),
    [
        pytest.param(Authority("other"), {"trusts": CA}, id="program of another CA"),
        pytest.param(CA, {"begin": timedelta(minutes=4)}, id="program not valid yet"),
        pytest.param(Authority("other"), {}, id="node of another CA"),
    ],
)
def test_commands_say_who_refuses_which_certificate(
    tmp_path, monkeypatch, capsys, ask, command, issuer, fields
):
    monkeypatch.setenv("SEQUENCER_TLS_DIR", issuer.write(tmp_path / "desk", "desk.main", **fields))
    assert ask(lambda address: run([*command, "--node", address])) == ExitCode.FAILED
    # The words of OpenSSL depend on its version.
    expect(re.sub(r" \(.*\)", "", capsys.readouterr().err))


def test_an_admin_client_ignores_the_case_of_the_domain_and_a_bad_renewal(tmp_path, ask):
    def step(address):
        admin = AdminClient(address, tls=CA.write(tmp_path / "desk", "desk.MAIN"))
        before = admin.status().node
        CA.write(tmp_path / "desk", "desk.main", end=-DAY / 2)
        return before, admin.status().node

    assert ask(step) == (1, 1)
