"""Runs a real S3 server for tests: Versity's gateway."""

import hashlib
import hmac
import signal
import subprocess
import urllib.request
from base64 import b64encode
from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path

import pytest
from sequencer.local.setup import free_ports
from support.processes.dev_cluster import WAIT_S, wait_for
from support.processes.needs import cannot_run

from e2e.cluster import ClusterError
from e2e.images.s3_program import build_s3_program

BUCKET = "backups"
KEY, SECRET = "tester", "secret-of-the-tester"
_LOCK = (
    b"<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>"
    b"<Mode>COMPLIANCE</Mode><Days>30</Days></DefaultRetention></Rule></ObjectLockConfiguration>"
)


def build() -> Path:
    """Return the server's program."""
    try:
        return build_s3_program()
    except ClusterError as error:
        cannot_run(str(error))


class S3Server:
    """An S3 server with one bucket, which can be stopped and started again with its data.

    Attributes:
        url: URL of the bucket, for `--store`.
        bucket: Folder that contains the objects as files.
    """

    def __init__(self, program: Path, directory: Path) -> None:
        (port,) = free_ports(1)
        self._program = program
        self._directory = directory
        self._address = f"127.0.0.1:{port}"
        self._versions = ""
        self._process: subprocess.Popen[bytes] | None = None
        self.url = f"s3://{BUCKET}?endpoint=http://{self._address}&region=us-east-1"
        self.bucket = directory / "buckets" / BUCKET
        self.bucket.mkdir(parents=True)

    def start(self) -> None:
        """Start the server, and wait until it answers."""
        variables = {
            "HOME": str(self._directory),
            "TMPDIR": str(self._directory),
            "S3_KEY": KEY,
            "S3_SECRET": SECRET,
            "S3_VERSIONS": self._versions,
        }
        command = [str(self._program), self._address, str(self.bucket.parent)]
        log = self._directory / "s3.log"
        with log.open("ab") as file:
            process = subprocess.Popen(command, env=variables, stdout=file, stderr=file)
        self._process = process

        def answers() -> bool | None:
            assert process.poll() is None, log.read_text(encoding="utf-8")
            try:
                urllib.request.urlopen(f"http://{self._address}/health", timeout=1).close()
            except OSError:
                return None
            return True

        wait_for(answers, "an answer of the S3 server")

    def stop(self, number: int = signal.SIGKILL) -> None:
        """End the server."""
        if self._process is not None:
            self._process.send_signal(number)
            self._process.wait(WAIT_S)
            self._process = None

    def pause(self) -> None:
        """Let the server accept connections without answering; `stop` still ends it."""
        assert self._process is not None
        self._process.send_signal(signal.SIGSTOP)

    def lock_objects(self, *, keeps_versions: bool) -> None:
        """Create the empty bucket again, with Object Lock for 30 days.

        Args:
            keeps_versions: As in S3, deleting or replacing an object then only hides it. Otherwise both are refused.
        """
        if keeps_versions:
            (versions := self._directory / "versions").mkdir()
            self._versions = str(versions)
            self.stop()
            self.start()
        self.bucket.rmdir()
        self._put_bucket("", b"", {"x-amz-bucket-object-lock-enabled": "true"})
        self._put_bucket("object-lock=", _LOCK, {})

    def _put_bucket(self, query: str, body: bytes, headers: dict[str, str]) -> None:
        """Send a request about the bucket, with a signature of version 4."""
        now, digest = datetime.now(UTC).strftime("%Y%m%dT%H%M%SZ"), hashlib.sha256(body).hexdigest()
        headers = {**headers, "host": self._address, "x-amz-content-sha256": digest, "x-amz-date": now}
        headers["content-md5"] = b64encode(hashlib.md5(body, usedforsecurity=False).digest()).decode()
        lines = [f"{name}:{value}" for name, value in sorted(headers.items())]
        names, scope = ";".join(sorted(headers)), f"{now[:8]}/us-east-1/s3/aws4_request"
        request = "\n".join(["PUT", f"/{BUCKET}", query, *lines, "", names, digest])
        signed = f"AWS4-HMAC-SHA256\n{now}\n{scope}\n{hashlib.sha256(request.encode()).hexdigest()}"
        key = f"AWS4{SECRET}".encode()
        for text in (*scope.split("/"), signed):
            key = hmac.digest(key, text.encode(), "sha256")
        headers["authorization"] = (
            f"AWS4-HMAC-SHA256 Credential={KEY}/{scope}, SignedHeaders={names}, Signature={key.hex()}"
        )
        url = f"http://{self._address}/{BUCKET}?{query}"
        urllib.request.urlopen(
            urllib.request.Request(url, body, headers, method="PUT"), timeout=WAIT_S
        ).close()

    def objects(self, pattern: str) -> list[Path]:
        """Return the files of all objects whose names match a pattern, by name."""
        return sorted(path for path in self.bucket.rglob(pattern) if path.is_file())


@pytest.fixture(scope="session")
def s3_program() -> Path:
    """Build the server."""
    return build()


@pytest.fixture
def s3(tmp_path: Path, s3_program: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[S3Server]:
    """Run a server. This process and its children have the credentials, and never ask a metadata service for others."""
    monkeypatch.setenv("AWS_METADATA_ENDPOINT", "http://127.0.0.1:9")
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", KEY)
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", SECRET)
    server = S3Server(s3_program, tmp_path)
    server.start()
    yield server
    server.stop()
