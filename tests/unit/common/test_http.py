"""The HTTP client, against servers of this test on the loopback interface."""

import contextlib
import socket
import threading

import pytest
from sequencer._system._tls import Tls
from sequencer.environment import SYSTEM
from sequencer.errors import CertificateRefusedError, UnavailableError
from support.processes.secure_cluster import Certificates

OK = b"HTTP/1.1 200 OK\r\ncontent-length: 5\r\n\r\nhello"
request = SYSTEM.transport.request


@contextlib.contextmanager
def serving(answer, *, tls=None, path=None):
    """Answer one request; yield the address, and a buffer that has the request after the block."""
    received = bytearray()

    def serve():
        with contextlib.suppress(OSError), contextlib.ExitStack() as stack:
            connection = stack.enter_context(listener.accept()[0])
            if tls:
                connection = stack.enter_context(tls.context.wrap_socket(connection, server_side=True))
            while b"\r\n\r\n" not in received and (part := connection.recv(4096)):
                received.extend(part)
            connection.sendall(answer)

    place = (str(path), socket.AF_UNIX) if path else (("127.0.0.1", 0), socket.AF_INET)
    with socket.create_server(place[0], family=place[1]) as listener:
        listener.settimeout(30)
        (thread := threading.Thread(target=serve)).start()
        try:
            yield f"127.0.0.1:{listener.getsockname()[1]}", received
        finally:
            thread.join()


def test_a_redirect_is_returned_and_not_followed():
    with serving(b"HTTP/1.1 302 Found\r\nLocation: /login\r\ncontent-length: 0\r\n\r\n") as (address, _):
        response = request("GET", f"http://{address}/")
    assert (response.status, response.headers["location"]) == (302, "/login")


def test_a_long_body_is_cut_off_and_a_short_one_is_an_error():
    with serving(OK) as (address, _):
        assert request("GET", f"http://{address}/", bytes_max=2).body == b"he"
    with serving(OK[:-1]) as (address, _), pytest.raises(UnavailableError, match="IncompleteRead"):
        request("GET", f"http://{address}/")


def test_a_url_cannot_name_a_file():
    with pytest.raises(UnavailableError, match="unknown url type"):
        request("GET", f"file://{__file__}")


def test_a_server_with_another_identity_gets_no_header(tmp_path):
    certificates = Certificates(tmp_path / "tls")
    own, server = certificates.write("operator"), Tls(certificates.write("desk"), is_server=True)
    with (
        serving(OK, tls=server) as (address, received),
        pytest.raises(CertificateRefusedError) as raised,
    ):
        request(
            "GET", f"https://{address}/", headers={"authorization": "Bearer x"}, tls=own, server="members"
        )
    assert "members.test" in str(raised.value)
    assert received == b""
    with serving(OK, tls=server) as (address, _):
        assert request("GET", f"https://{address}/", tls=own, server="desk").body == b"hello"


def test_without_certificates_of_the_cluster_an_unknown_ca_is_refused(tmp_path):
    server = Tls(Certificates(tmp_path / "tls").write("members"), is_server=True)
    with serving(OK, tls=server) as (address, received), pytest.raises(CertificateRefusedError):
        request("GET", f"https://{address}/")
    assert received == b""


def test_only_outside_requests_use_the_proxy(monkeypatch):
    for name in ("no_proxy", "NO_PROXY"):
        monkeypatch.delenv(name, raising=False)
    with serving(OK) as (proxy, proxied), serving(OK) as (address, direct):
        monkeypatch.setenv("http_proxy", f"http://{proxy}")
        request("GET", f"http://{address}/node")
        request("GET", f"http://{address}/gate", is_outside=True)
    assert direct.startswith(b"GET /node ")
    assert proxied.startswith(f"GET http://{address}/gate ".encode())


def test_the_tunnel_gets_the_address_before_the_request(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("SEQUENCER_TUNNEL", "tunnel")
    with serving(OK, path="tunnel") as (_, received):
        assert request("GET", "http://[::1]:9/v1/status").body == b"hello"
    assert received.startswith(b"[::1]:9\nGET /v1/status ")
