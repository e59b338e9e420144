"""Both ends of the tunnel in one process. Socket pairs stand for `kubectl exec`, and for the servers in pods."""

import ast
import os
import queue
import socket
import sys
import threading
from contextlib import ExitStack
from pathlib import Path

import pytest
from sequencer.kubernetes import _relay

WAIT_S = 30


class Tunnel:
    def __init__(self, stack):
        self.stack, self.servers = stack, queue.SimpleQueue()
        self.wire, other = map(stack.enter_context, socket.socketpair())
        self.near = _relay.Relay(self.wire.fileno(), os.dup(self.wire.fileno()))
        self.far = _relay.Relay(other.fileno(), os.dup(other.fileno()), self.dial)
        self.threads = [threading.Thread(target=end.run, args=(WAIT_S,)) for end in (self.near, self.far)]
        for thread in self.threads:
            thread.start()

    def pair(self):
        inner, outer = map(self.stack.enter_context, socket.socketpair())
        outer.settimeout(WAIT_S)
        return inner, outer

    def dial(self, address):
        if address != "member:1":
            raise ConnectionRefusedError
        inner, server = self.pair()
        self.servers.put(server)
        return inner

    def connect(self, address="member:1", end=None):
        inner, client = self.pair()
        threading.Thread(target=(end or self.near).carry, args=(inner, address), daemon=True).start()
        return client

    def open(self):
        return self.connect(), self.servers.get(timeout=WAIT_S)

    def cut(self):
        self.wire.shutdown(socket.SHUT_RDWR)
        for thread in self.threads:
            thread.join()


@pytest.fixture
def tunnel():
    with ExitStack() as stack:
        tunnel = Tunnel(stack)
        yield tunnel
        tunnel.cut()


def read_all(client):
    return b"".join(iter(lambda: client.recv(1 << 16), b""))


def test_a_reader_that_stalls_delays_no_other_connection_and_loses_nothing(tunnel):
    stalled, source = tunnel.open()
    data = os.urandom(16 * _relay.WINDOW_BYTES)

    def send():
        with source:
            source.sendall(data)

    sender = threading.Thread(target=send)
    sender.start()
    client, server = tunnel.open()
    for _ in range(200):
        client.sendall(b"?")
        server.sendall(server.recv(1))
        assert client.recv(1) == b"?"
    # The relay has not taken the rest into its memory.
    assert sender.is_alive()
    assert read_all(stalled) == data
    sender.join()


def test_the_last_bytes_of_a_client_arrive_before_its_end(tunnel):
    client, server = tunnel.open()
    with client:
        client.sendall(b"goodbye")
    assert read_all(server) == b"goodbye"


def test_a_connection_ends_if_its_address_does_not_answer(tunnel):
    assert read_all(tunnel.connect("gone:1")) == b""


def test_a_pod_cannot_make_the_near_end_connect(tunnel):
    assert read_all(tunnel.connect(end=tunnel.far)) == b""
    assert tunnel.servers.empty()


def test_all_connections_end_with_the_tunnel(tunnel):
    client, server = tunnel.open()
    tunnel.cut()
    assert (read_all(client), read_all(server), read_all(tunnel.connect())) == (b"", b"", b"")


def test_an_end_stops_when_the_other_one_is_silent():
    near, far = socket.socketpair()
    with near, far:
        far.settimeout(WAIT_S)
        _relay.Relay(near.fileno(), os.dup(near.fileno())).run(0.01)
        near.close()
        assert read_all(far) in (b"", _relay.HEADER.pack(_relay.HEARTBEAT, 0, 0))


def test_the_relay_needs_only_the_standard_library_of_the_oldest_image():
    tree = ast.parse(Path(_relay.__file__).read_text(encoding="utf-8"), feature_version=(3, 11))
    names = [one.module for one in ast.walk(tree) if isinstance(one, ast.ImportFrom)]
    names += [name.name for one in ast.walk(tree) if isinstance(one, ast.Import) for name in one.names]
    assert {name.partition(".")[0] for name in names} <= sys.stdlib_module_names
