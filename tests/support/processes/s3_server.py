"""Runs a real S3 server for tests: Versity's gateway."""

import os
import signal
import subprocess
import urllib.request
from collections.abc import Iterator
from pathlib import Path

import pytest
from sequencer.local.setup import free_ports
from support.processes.dev_cluster import WAIT_S, wait_for

from e2e.cluster import ClusterError
from e2e.images.s3_program import build_s3_program

BUCKET = "backups"
KEY, SECRET = "tester", "secret-of-the-tester"


def build() -> Path:
    """Return the server's program."""
    try:
        return build_s3_program()
    except ClusterError as error:
        if os.environ.get("CI") == "true":
            pytest.fail(str(error))
        pytest.skip(str(error))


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
