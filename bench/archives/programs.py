"""A slow S3 server, and the programs that use it."""

import json
import math
import multiprocessing
import re
import subprocess
import sys
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from sequencer.admin import Admin, Connection
from sequencer.local.setup import free_ports
from support.processes.readiness import wait_for_replica
from support.processes.s3_server import S3Server
from support.processes.store_proxy import StoreProxy

from bench.backup import server
from bench.cluster import CLI, Dev, Figures, until

DELAY_S = 0.02
_ANSWER_S = 60.0


@contextmanager
def slow_store(bytes_per_s: float = math.inf) -> Iterator[tuple[S3Server, str]]:
    """Run the server behind the proxy, and yield it with the URL of the proxy."""
    with server() as s3:
        proxy = StoreProxy(s3, delay_s=DELAY_S, bytes_per_s=bytes_per_s)
        # In this process, the proxy would compete with the measured code for the interpreter's lock.
        process = multiprocessing.get_context("fork").Process(target=proxy.serve)
        process.start()
        try:
            yield s3, proxy.url
        finally:
            process.kill()
            process.join()


def folder_of(url: str, name: object) -> str:
    """Return the URL of a folder in a bucket."""
    return url.replace("?", f"/{name}?")


@contextmanager
def archiver(dev: Dev, url: str, *options: str) -> Iterator[Callable[[], Figures]]:
    """Run the archiver until it finds its store restorable. Yield the function that returns its status and its pid."""
    address = f"127.0.0.1:{free_ports(1)[0]}"

    def status() -> Figures:
        with urllib.request.urlopen(f"http://{address}/v1/backup", timeout=_ANSWER_S) as answer:
            return {**json.load(answer)["stores"][0], "pid": pid}

    words = ("backup", "archiver", "--metrics", address, *options)
    with _program(dev.directory, "archiver", url, words, "can be restored from here on") as pid:
        yield status


@contextmanager
def replica(directory: Path, url: str) -> Iterator[int]:
    """Run a replica of the echo service, and yield its pid once it is ready."""
    words = ("service", "run", "sequencer.service.echo:Echo", "--name", "echo")
    with _program(directory, "replica", url, words) as pid:
        wait_for_replica(Admin(Connection.from_directory(directory)).leader_endpoint, "echo")
        yield pid


@contextmanager
def _program(directory: Path, name: str, url: str, words: tuple[str, ...], ready: str = "") -> Iterator[int]:
    """Run a command beside the cluster in a directory, and yield its pid once it has logged the text, if any."""
    command, path = [*CLI, *words, "--dir", str(directory), "--store", url], directory / f"{name}.log"
    with (
        path.open("wb") as log,
        subprocess.Popen([*command, "--stop-with-stdin"], stdin=subprocess.PIPE, stderr=log) as process,
    ):

        def is_ready() -> bool:
            if process.poll() is not None:
                raise SystemExit(f"the {name} has ended")
            return ready in path.read_text(encoding="utf-8")

        try:
            until(f"the {name} is ready", is_ready, every_s=0.02)
            yield process.pid
        except SystemExit:
            sys.stderr.write(path.read_text(encoding="utf-8"))
            raise


def peak_mib(pid: int) -> int:
    """Return the largest resident memory that a process has had; 0 if it has ended."""
    found = re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{pid}/status").read_text(encoding="utf-8"))
    return 0 if found is None else round(int(found[1]) / 1024)
