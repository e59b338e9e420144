"""Mistyped settings of buckets, and servers that refuse requests.

The client is real. The server is a small one on loopback, because real ones cannot be made to give these answers.
"""

import contextlib
import os
import ssl
import threading
from datetime import UTC, datetime
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest
from sequencer._problems import problem_of
from sequencer.errors import ConfigError, NotAuthorizedError, UnavailableError
from sequencer.object_store import ObjectStore, _bucket
from sequencer_operator.certificates import issue, new_authority
from support.expected import expect, expect_error

NOBODY = "http://127.0.0.1:9"


class Handler(BaseHTTPRequestHandler):
    def do_PUT(self):
        data = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.server.requests.append((self.path, self.headers, data))
        status, code, message, *more = self.server.answer(self)
        body = (
            f'<?xml version="1.0"?>\n<Error><Code>{code}</Code><Message>{message}</Message>{"".join(more)}</Error>'
        ).encode()
        self.send_response(status)
        self.send_header("ETag", '"1"')
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def do_GET(self):
        self.do_PUT()

    def log_message(self, *_):
        pass


@contextlib.contextmanager
def serving(answer=lambda _: (200, "", ""), tls=None):
    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        server.answer, server.requests = answer, []
        server.url = f"s3://books/main?endpoint=http://127.0.0.1:{server.server_port}"
        if tls is not None:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        try:
            yield server
        finally:
            server.shutdown()


@pytest.fixture(autouse=True)
def environment(monkeypatch):
    for name in list(os.environ):
        if name.startswith(("AWS_", "AZURE_")) or name.lower().endswith("_proxy"):
            monkeypatch.delenv(name)
    monkeypatch.setenv("AWS_METADATA_ENDPOINT", NOBODY)
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", "key")
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "secret")
    monkeypatch.setattr(_bucket, "_RETRIES", 0)


@pytest.mark.parametrize(
    ("status", "code", "kind"),
    [
        pytest.param(400, "ExpiredToken", UnavailableError, id="token"),
        pytest.param(503, "SlowDown", UnavailableError, id="slow down"),
        pytest.param(403, "RequestTimeTooSkewed", UnavailableError, id="clock"),
        pytest.param(403, "SignatureDoesNotMatch", NotAuthorizedError, id="signature"),
        pytest.param(404, "NoSuchBucket", ConfigError, id="bucket"),
        pytest.param(400, "AuthorizationHeaderMalformed", ConfigError, id="region"),
        pytest.param(501, "NotImplemented", ConfigError, id="conditional writes"),
    ],
)
def test_an_error_keeps_its_code_and_reason(status, code, kind):
    with serving(lambda _: (status, code, "It&apos;s\n\x1bso.")) as server:
        store = ObjectStore(server.url)
        for request in (lambda: store.create("a", b""), lambda: store.read("a"), lambda: store.list("a")):
            with pytest.raises(kind, match=f"{status} .*: {code}: It's so.*") as error:
                request()
            expect(error.value)


@pytest.mark.parametrize(
    ("status", "code", "more", "name"),
    [
        (403, "InvalidObjectState", "<StorageClass>DEEP_ARCHIVE</StorageClass>", "DEEP_ARCHIVE"),
        (403, "InvalidObjectState", "<StorageClass>A</StorageClass><AccessTier>B</AccessTier>", "A B"),
        (403, "InvalidObjectState", "", "GLACIER, DEEP_ARCHIVE or an archive tier"),
        (409, "BlobArchived", "", "Archive"),
    ],
)
def test_an_archived_object_is_blamed_on_its_storage_class(status, code, more, name):
    with serving(lambda _: (status, code, "Not now", more)) as server:
        store = ObjectStore(server.url)
        for request in (store.read, store._sample):
            with pytest.raises(NotAuthorizedError, match=name) as error:
                request("a")
            problem = problem_of(error.value)
            assert (problem.code, problem.facts["storage_class"]) == ("cold_object", name)
            assert "credentials" not in str(error.value)


def test_a_bucket_with_object_lock_gets_checksums(tmp_path):
    def answer(request):
        if request.command == "GET" or "x-amz-checksum-sha256" in request.headers:
            return 200, "", ""
        return 400, "InvalidRequest", "Object Lock needs Content-MD5 or x-amz-checksum-"

    (tmp_path / "file").write_bytes(b"1")
    with serving(answer) as server:
        store = ObjectStore(server.url)
        store.upload("a", tmp_path / "file")
        assert store.create("b", b"2") == b"2"
    assert [data for _, _, data in server.requests if data] == [b"1", b"1", b"2"]


def test_the_url_names_server_and_folder_whatever_the_environment_says(monkeypatch):
    monkeypatch.setenv("AWS_ENDPOINT_URL_S3", NOBODY)
    with serving() as server:
        ObjectStore(server.url.replace("main", "C%23/why%3F")).create("a", b"")
    assert server.requests[-1][0] == "/books/C%23/why%3F/a"


def test_line_ends_around_variables_are_ignored(monkeypatch):
    with serving() as server:
        monkeypatch.setenv("AWS_ENDPOINT_URL", f"http://127.0.0.1:{server.server_port}\n")
        monkeypatch.setenv("AWS_ACCESS_KEY_ID", "key\r\n")
        monkeypatch.setenv("AWS_SESSION_TOKEN", "token\n")
        monkeypatch.setenv("AWS_DEFAULT_REGION", "north\n")
        ObjectStore("s3://books").create("a", b"")
    headers = server.requests[0][1]
    assert headers["x-amz-security-token"] == "token"
    assert "Credential=key/" in headers["authorization"]
    assert "/north/" in headers["authorization"]


@pytest.mark.parametrize(
    ("variable", "value"),
    [
        ("AWS_SESSION_TOKEN", "hidden\nhidden"),
        ("AWS_SESSION_TOKEN", "\n"),
        ("AWS_ENDPOINT_URL", "127.0.0.1:9"),
        ("AWS_ENDPOINT_URL", ""),
        ("AWS_REGION", "eu west"),
        ("AWS_CA_BUNDLE", __file__),
    ],
)
def test_a_wrong_variable_is_named_when_the_store_is_opened(monkeypatch, variable, value):
    monkeypatch.setenv("AWS_ENDPOINT_URL", NOBODY)
    monkeypatch.setenv(variable, value)
    with pytest.raises(ConfigError, match=variable) as error:
        ObjectStore("s3://books")
    assert "hidden" not in str(error.value)


def test_a_dead_server_and_missing_credentials_differ(monkeypatch):
    with pytest.raises(UnavailableError, match=f"{NOBODY} .*Connection refused"):
        ObjectStore(f"s3://books?endpoint={NOBODY}").read("a")
    monkeypatch.delenv("AWS_ACCESS_KEY_ID")
    monkeypatch.delenv("AWS_SECRET_ACCESS_KEY")
    with expect_error(UnavailableError):
        ObjectStore(f"s3://books?endpoint={NOBODY}").read("a")


def test_a_private_ca_is_named_and_can_be_trusted(tmp_path, monkeypatch):
    now = datetime.now(UTC)
    pair = issue(new_authority(now, 1), ["localhost"], now, 1)
    (tmp_path / "server.pem").write_text(pair.chain + pair.key, encoding="utf-8")
    (tmp_path / "ca.pem").write_text(new_authority(now, 1).chain + pair.trusted, encoding="utf-8")
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(tmp_path / "server.pem")
    with serving(tls=tls) as server:
        url = f"s3://books?endpoint=https://localhost:{server.server_port}"
        with expect_error(ConfigError):
            ObjectStore(url).create("a", b"1")
        monkeypatch.setenv("AWS_CA_BUNDLE", str(tmp_path / "ca.pem"))
        assert ObjectStore(url).create("a", b"1") == b"1"
        with expect_error(ConfigError):
            ObjectStore(url.replace("localhost", "127.0.0.1")).read("a")


def test_a_name_that_no_object_can_have_is_refused():
    with expect_error(ConfigError):
        ObjectStore(f"s3://books?endpoint={NOBODY}").list("clusters/\x1b")


def test_azure_and_google_take_their_variables_without_line_ends(monkeypatch):
    monkeypatch.setenv("AZURE_STORAGE_ACCOUNT_KEY", "a2V5\n")
    with serving(lambda _: (404, "ContainerNotFound", "None here")) as server:
        store = ObjectStore(server.url.replace("s3:", "az:") + "&account=me")
        with pytest.raises(ConfigError, match="ContainerNotFound: None here"):
            store.read("a")
    path, headers, _ = server.requests[0]
    assert (path, headers["authorization"].partition(":")[0]) == ("/books/main/a", "SharedKey me")
    monkeypatch.setenv("GOOGLE_SERVICE_ACCOUNT", "/absent.json\n")
    with pytest.raises(ConfigError, match=r"/absent\.json: No such file"):
        ObjectStore("gs://books/main")


def test_a_rare_variable_that_breaks_the_request_is_an_error_too(monkeypatch):
    monkeypatch.setenv("AWS_TOKEN", "a\nb")
    with expect_error(ConfigError):
        ObjectStore(f"s3://books?endpoint={NOBODY}").read("a")
