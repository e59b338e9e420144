"""The process that keeps a tunnel into Kubernetes open; docs/decisions/0013-a-tunnel-through-exec.md has the reasons.

1. It runs `_relay` in a pod of the cluster, through `kubectl exec`. If that pod ends or falls silent, it chooses
   another one. Open connections break then, and their clients reconnect.
2. A program connects to its Unix socket, sends the line `host:port`, and goes on as on a TCP connection. TLS passes
   through unchanged.
3. It deletes its directory and ends when its input ends. So no credentials remain if the command is killed.
"""

import contextlib
import logging
import os
import select
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path

import msgspec

from sequencer._problems import Problem
from sequencer._system._platform import MEMORY_DIRECTORY
from sequencer.errors import FailedError
from sequencer.kubernetes import _relay
from sequencer.kubernetes._calls import ForbiddenError, kubectl_step, missing
from sequencer.kubernetes._resources import PREFIX, Pod, read_pods
from sequencer.kubernetes._tunnel import SOCKET, Reply, Request

_LOG = logging.getLogger("sequencer.kubernetes")
_SIGNALS = (signal.SIGTERM, signal.SIGHUP, signal.SIGINT)
_START_S = 15.0
_SILENCE_S = 6 * _relay.HEARTBEAT_S
_RETRY_S = 1.0
_LINE_BYTES_MAX = 300
_BOOTSTRAP = "import sys; exec(sys.stdin.buffer.read({size}))"
"""Reads the relay's text. Nothing else is sent before its first heartbeat, so the buffer takes no packet."""


class RelayPods:
    """Runs the relay in one pod after another."""

    def __init__(self, request: Request) -> None:
        self._kubectl, self._cluster = request.kubectl, request.cluster
        self._process: subprocess.Popen[bytes] | None = None
        self._failed_at_s: dict[str, float] = {}
        self._pod, self._is_closed = "", False
        self._relay: _relay.Relay | None = None
        self._is_open = threading.Event()

    def open(self, pods: Sequence[Pod]) -> None:
        """Start the relay in the first suitable pod in which it works.

        Raises:
            FailedError: It works in none; the message is that of the first pod.
        """
        errors = []
        for pod in self._candidates(pods):
            try:
                self._start(pod)
            except ForbiddenError:
                raise
            except FailedError as error:
                self._failed_at_s[pod.name] = time.monotonic()
                errors.append(f"The tunnel through pod {pod.name} cannot be opened: {error}")
            else:
                return
        name = self._cluster.name
        if errors:
            raise FailedError(errors[0])
        text = f"No pod of cluster {name} runs."
        step = kubectl_step(self._kubectl, "See {command}.", f"kubectl sequencer status {name}")
        raise Problem("no_member_runs", text, {"cluster": name}, (step,)).error(FailedError)

    def keep_open(self) -> None:
        """Run the relay, and open another one whenever it ends."""
        while True:
            assert self._relay is not None  # noqa: S101  # `open` has succeeded
            self._relay.run(_SILENCE_S)
            self._is_open.clear()
            if self._is_closed:
                return
            self._failed_at_s[self._pod] = time.monotonic()
            self._stop()
            reported = ""
            while not self._is_open.is_set():
                try:
                    self.open(read_pods(self._kubectl))
                except FailedError as error:
                    if str(error) != reported:
                        _LOG.warning("The tunnel is interrupted. %s", reported := str(error))
                    time.sleep(_RETRY_S)

    def carry(self, near: socket.socket, address: str) -> None:
        """Carry a connection. While the relay moves to another pod, the connection waits."""
        if self._is_open.wait(_START_S) and self._relay is not None:
            self._relay.carry(near, address)

    def close(self) -> None:
        """End the relay for good."""
        self._is_closed = True
        self._stop()

    def _stop(self) -> None:
        if self._process is not None:
            self._process.kill()
            self._process.wait()

    def _candidates(self, pods: Sequence[Pod]) -> list[Pod]:
        """Return the running pods of the members and the backup, the best one first.

        The relay uses the CPU and memory of its container. So the pod of the backup comes first, and the leader last.
        Pods that are not ready count too, because a cluster without a majority needs commands most.
        """

        def rank(pod: Pod) -> tuple[float, bool, bool, bool, str]:
            member = pod.metadata.labels.get(f"{PREFIX}/member")
            leads = member == str(self._cluster.status.leader)
            return self._failed_at_s.get(pod.name, 0.0), not pod.is_ready, member is not None, leads, pod.name

        own = (pod for pod in pods if pod.belongs_to(self._cluster) and pod.part in {"member", "backup"})
        return sorted((pod for pod in own if pod.is_running), key=rank)

    def _start(self, pod: Pod) -> None:
        text = Path(_relay.__file__).read_bytes()
        program = ("python3", "-I", "-S", "-c", _BOOTSTRAP.format(size=len(text)))
        container = f"--container={pod.container.name}"
        with tempfile.TemporaryFile("w+", errors="replace") as said:
            try:
                self._process = process = subprocess.Popen(  # noqa: S603  # the user's own kubectl
                    self._kubectl.command("exec", pod.name, container, "--stdin", "--", *program),
                    stdin=subprocess.PIPE,
                    stdout=subprocess.PIPE,
                    stderr=said,
                    bufsize=0,
                )
            except OSError as error:
                raise missing(error) from error
            assert process.stdin is not None and process.stdout is not None  # noqa: S101  # both are pipes
            with process.stdin, contextlib.suppress(BrokenPipeError):
                process.stdin.write(text)
                if not select.select([process.stdout], [], [], _START_S)[0]:
                    self._stop()
                    raise FailedError(f"It does not answer within {_START_S:g} s. Check its Kubernetes node.")
                # The first heartbeat says that the relay runs.
                if all(process.stdout.read(1) for _ in range(_relay.HEADER.size)):
                    self._relay = _relay.Relay(process.stdout.fileno(), os.dup(process.stdin.fileno()))
                    self._pod = pod.name
                    self._is_open.set()
                    return
            process.wait()
            said.seek(0)
            raise self._kubectl.explain(said.read())


def main() -> None:
    """Serve the request on standard input, until that ends or a signal arrives."""
    with contextlib.ExitStack() as cleanup:
        try:
            for number in _SIGNALS:
                signal.signal(number, _exit)
            if line := sys.stdin.buffer.readline():
                _serve(msgspec.json.decode(line, type=Request), cleanup)
        finally:
            _ignore_signals()


def _serve(request: Request, cleanup: contextlib.ExitStack) -> None:
    pods = RelayPods(request)
    cleanup.callback(pods.close)
    try:
        pods.open(request.pods)
    except FailedError as error:
        _reply(Reply(error=str(error), is_forbidden=isinstance(error, ForbiddenError)))
        return
    parent = MEMORY_DIRECTORY if os.access(MEMORY_DIRECTORY or "", os.W_OK) else None
    directory = cleanup.enter_context(tempfile.TemporaryDirectory(prefix="sequencer-", dir=parent))
    named = socket.socket(socket.AF_UNIX)
    named.bind(f"{directory}/{SOCKET}")
    named.listen()
    _in_background(partial(_accept, named, pods, _read_address))
    ports = {}
    for address in request.forwards:
        fixed = socket.create_server(("127.0.0.1", 0))
        ports[address] = fixed.getsockname()[1]
        _in_background(partial(_accept, fixed, pods, partial(_fixed_address, address)))
    _in_background(pods.keep_open)
    _reply(Reply(directory=directory, ports=ports))
    sys.stdin.buffer.read()


def _exit(*_: object) -> None:
    _ignore_signals()
    sys.exit()


def _ignore_signals() -> None:
    """Let no signal interrupt the deletion of the credentials."""
    for number in _SIGNALS:
        signal.signal(number, lambda *_: None)


def _accept(listener: socket.socket, pods: RelayPods, address_of: Callable[[socket.socket], str]) -> None:
    def serve(near: socket.socket) -> None:
        with near, contextlib.suppress(OSError):
            pods.carry(near, address_of(near))

    while True:
        _in_background(partial(serve, listener.accept()[0]))


def _read_address(near: socket.socket) -> str:
    """Read the first line of a connection, and no byte more."""
    line = b""
    while (byte := near.recv(1)) != b"\n":
        if not byte or len(line) == _LINE_BYTES_MAX:
            raise ConnectionAbortedError
        line += byte
    return line.decode(errors="replace")


def _fixed_address(address: str, near: socket.socket) -> str:
    near.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return address


def _reply(reply: Reply) -> None:
    with contextlib.suppress(BrokenPipeError):
        os.write(sys.stdout.fileno(), msgspec.json.encode(reply) + b"\n")


def _in_background(work: Callable[[], None]) -> None:
    threading.Thread(target=work, daemon=True).start()


if __name__ == "__main__":
    main()
