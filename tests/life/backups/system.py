"""A simulated operating system: processes with threads, several stepped nodes, and one clock, in the test's thread.

A restore waits for an archiver that waits for a store, and a kill may hit any of them. So each thread of the product is
a greenlet here, which runs until it sleeps, polls, or waits for a task.

1. In a round, all threads that can continue do so, in an order that the seed decides. The nodes then process what they
   have sent. A round takes a random time between 20 and 200 us.
2. After a round in which nothing has happened, time leaps to the next deadline of a thread or a node.
3. A killed process raises `Killed` wherever it waits, and again at each later attempt to reach the outside.
"""

import os
import random
import sys
from collections import deque
from concurrent.futures import Executor, Future
from functools import partial
from math import inf
from urllib.parse import urlsplit

import greenlet
from sequencer import _native
from sequencer.environment import Clock, Environment, Transport
from sequencer.errors import UnavailableError
from support.stepped.scheduler import ROUND_NS

KEY_VARIABLE = "SEQUENCER_STORE_KEY"


class Killed(BaseException):
    """Unwinds the threads of a killed process, which releases its locks."""


class Process:
    """A program with its threads and connections.

    Attributes:
        keys: Its value of SEQUENCER_STORE_KEY.
        result: What its main function has returned; None while it runs, and after a kill.
        is_stopping: Whether it has received SIGTERM.
        clients: Only its end closes them. If the garbage collector did, the seed would not determine the run.
    """

    def __init__(self, name, keys, **facts):
        self.name, self.keys, self.result = name, keys, None
        self.is_running, self.is_stopping, self.is_paused = True, False, False
        self.clients, self.streams = [], (sys.stdout, sys.stderr)
        vars(self).update(facts)


class _Thread(greenlet.greenlet):
    """It waits until `until_ns`, or until `client` has events."""

    process, client, until_ns = None, None, 0


class System(Clock, Transport):
    """See the module's description. It is the clock and the transport of whichever process is running.

    Attributes:
        nodes: The stepped node that the clients of a cluster reach, by the cluster's UUID.
        servers: Function that answers the HTTP requests at host:port.
        stores: Provider of each store, by its URL.
        process: The running process; None while the test itself runs.
    """

    def __init__(self, seed):
        self.dice = random.Random(seed)  # noqa: S311  # a test must be repeatable
        self.environment = Environment(self, self, partial(_Executor, self), forks=False)
        self.nodes, self.servers, self.stores = {}, {}, {}
        self.process, self.now_ns, self._wall_ns = None, 0, 0
        self._threads, self._traffic, self._keys, self._failure = [], {}, None, None

    # For the test.

    def add_node(self, cluster, node):
        """Let a node run with the others, and set its clock."""
        if not self.nodes:
            self.now_ns, self._wall_ns = node.monotonic_ns, node.wall_ns - node.monotonic_ns
        node.jump(self.now_ns - node.monotonic_ns)
        self.nodes[cluster], self._traffic[node] = node, -1

    def start(self, name, main, keys="", **facts):
        """Start a process, which ends when its main function returns."""
        process = Process(name, keys, **facts)

        def run():
            process.result = main()
            self.kill(process)

        self.spawn(process, run)
        return process

    def kill(self, process):
        """End a process at once. Any thread may call this."""
        process.is_running = process.is_paused = False
        process.clients.clear()
        for thread in self._threads:
            if thread.process is process:
                thread.until_ns, thread.client = 0, None
        if self.process is None:
            self._reap()
        else:
            self.check_alive()

    def suspend(self, process):
        """Send SIGSTOP to the running process. It continues once `is_paused` is false."""
        process.is_paused = True
        self.sleep(0)

    def close(self):
        """Kill all processes."""
        for thread in list(self._threads):
            self.kill(thread.process)

    def run(self, seconds, until=lambda: False):
        """Run everything for a time, or until a condition holds; return whether it holds."""
        end_ns = self.now_ns + round(seconds * 1e9)
        while not until():
            if self.now_ns >= end_ns:
                return False
            if not self._round():
                due = [one.until_ns for one in self._threads if not one.process.is_paused]
                due += [due_ns for node in self._traffic if (due_ns := node.due_ns) is not None]
                self._advance(max(0, min(end_ns, *due, end_ns) - self.now_ns))
        return True

    def jump(self, seconds):
        """Advance all clocks while nothing runs."""
        self._advance(round(seconds * 1e9))

    # The scheduler.

    def _round(self):
        ready = [
            one
            for one in self._threads
            if not one.process.is_paused
            and (one.until_ns <= self.now_ns or (one.client is not None and one.client.has_news(one)))
        ]
        if len(ready) > 1:
            self.dice.shuffle(ready)
        for thread in ready:
            self._resume(thread)
        if self._failure is not None:
            failure, self._failure = self._failure, None
            raise failure
        self._advance(self.dice.randrange(*ROUND_NS))
        is_busy = bool(ready)
        for node, traffic in self._traffic.items():
            if node.traffic != traffic or (node.due_ns or inf) <= self.now_ns:
                node.run(0)
                self._traffic[node] = node.traffic
                is_busy |= self._traffic[node] != traffic
        return is_busy

    def _advance(self, span_ns):
        self.now_ns += span_ns
        for node in self._traffic:
            node.jump(span_ns)

    def _reap(self):
        while dead := [one for one in self._threads if not one.process.is_running]:
            self._resume(dead[0])

    def _resume(self, thread):
        process, streams = thread.process, (sys.stdout, sys.stderr)
        if process.keys != self._keys:
            os.environ[KEY_VARIABLE] = self._keys = process.keys
            if not process.keys:
                del os.environ[KEY_VARIABLE]
        self.process, (sys.stdout, sys.stderr) = process, process.streams
        thread.parent = greenlet.getcurrent()
        thread.switch()
        self.process, process.streams = None, (sys.stdout, sys.stderr)
        sys.stdout, sys.stderr = streams
        if thread.dead:
            self._threads.remove(thread)

    def spawn(self, process, work):
        """Start a thread. An exception that ends it fails the test."""

        def run():
            try:
                self.check_alive()
                work()
            except BaseException as error:  # noqa: BLE001  # the scheduler raises it
                if process.is_running:
                    error.add_note(f"in the process {process.name}")
                    self._failure = self._failure or error

        thread = _Thread(run)
        thread.process = process
        self._threads.append(thread)

    def check_alive(self):
        """Raise `Killed` in the threads of a killed process."""
        if self.process is not None and not self.process.is_running:
            raise Killed

    def block(self, until_ns, client=None):
        """Let the others run, until a time or until somebody lowers the thread's `until_ns`."""
        self.check_alive()
        thread = greenlet.getcurrent()
        thread.until_ns, thread.client = until_ns, client
        thread.parent.switch()
        thread.client = None
        self.check_alive()

    def deadline_ns(self, timeout_s):
        """Return the reading of the clock after a time; infinity for None."""
        return inf if timeout_s is None else self.now_ns + round(timeout_s * 1e9)

    # Clock and transport of the processes.

    def monotonic(self):
        """Return the seconds since a start."""
        return self.now_ns / 1e9

    def time(self):
        """Return the seconds since 1970."""
        return self.wall_ns / 1e9

    @property
    def wall_ns(self):
        """Nanoseconds since 1970."""
        return self._wall_ns + self.now_ns

    def sleep(self, seconds):
        """Let the others run for a time."""
        self.block(self.deadline_ns(seconds))

    def connect(self, cluster, _addresses, *, identity="", secret=None, role="client", **_tls):
        """Return a client of the node that serves a cluster."""
        self.check_alive()
        node, clients = self.nodes[cluster], self.process.clients
        clients.append(
            node.connect(cluster, [_native.SteppedNode.ADDRESS], identity=identity, secret=secret, role=role)
        )
        return _Client(self, node, clients, len(clients) - 1)

    def nearest(self, read_at, _addresses):
        """Return the only choice."""
        return "any" if read_at.startswith("near") else read_at

    def request(self, method, url, *, body=None, headers=None, **_options):
        """Send a request to one of `servers`."""
        parts = urlsplit(url)
        self.sleep(0)
        if (server := self.servers.get(parts.netloc)) is None:
            text = f"{parts.scheme}://{parts.netloc} does not respond (connection refused)."
            raise UnavailableError(text, retry_after_s=1.0) from ConnectionRefusedError("connection refused")
        return server(method, f"{parts.path}?{parts.query}".rstrip("?"), body or b"", headers or {})

    def open_store(self, url):
        """Return one of `stores`; no other store exists."""
        return self.stores[url]


class _Client:
    """A native client whose `poll` lets the others run. It refers to that client by number, so a kill closes it."""

    def __init__(self, system, node, clients, number):
        self._system, self._node, self._clients, self._number = system, node, clients, number
        self._events, self._traffic, self._end_ns = [], -1, 0

    def __getattr__(self, name):
        self._system.check_alive()
        # Another thread may queue a request while this client waits.
        self._traffic = -1
        return getattr(self._clients[self._number], name)

    def poll(self, timeout_s, **_idle):
        system, thread = self._system, greenlet.getcurrent()
        system.check_alive()
        self._end_ns, self._traffic = system.deadline_ns(timeout_s), -1
        while not self.has_news(thread):
            system.block(thread.until_ns, self)
            if self._events or system.now_ns >= self._end_ns:
                break
            self._traffic = -1
        events, self._events = self._events, []
        return events

    def has_news(self, thread):
        """Take the events if the network has changed, and note when the thread has to look again."""
        if self._traffic != self._node.traffic:
            native = self._clients[self._number]
            self._traffic = self._node.traffic
            self._events += native.poll(0)
            thread.until_ns = min(self._end_ns, self._system.deadline_ns(native.due_s()))
        return bool(self._events)


class _Future(Future):
    def __init__(self, system):
        super().__init__()
        self._system = system

    def result(self, timeout=None):
        self._wait(timeout)
        return super().result(0)

    def exception(self, timeout=None):
        self._wait(timeout)
        return super().exception(0)

    def _wait(self, timeout_s):
        if self.done() or timeout_s == 0:
            return
        waiting = [greenlet.getcurrent()]
        self.add_done_callback(lambda _: [setattr(thread, "until_ns", 0) for thread in waiting])
        self._system.block(self._system.deadline_ns(timeout_s))
        waiting.clear()


class _Executor(Executor):
    def __init__(self, system, _name, count):
        self._system, self._free, self._is_shut_down = system, count, False
        self._queue, self._unfinished = deque(), []

    def submit(self, fn, /, *args, **kwargs):
        if self._is_shut_down:
            raise RuntimeError("The executor is shut down, and takes no more tasks.")
        self._system.check_alive()
        future = _Future(self._system)
        self._queue.append((future, partial(fn, *args, **kwargs)))
        self._unfinished = [*(one for one in self._unfinished if not one.done()), future]
        if self._free:
            self._free -= 1
            self._system.spawn(self._system.process, self._work)
        return future

    def shutdown(self, wait=True, *, cancel_futures=False):
        self._is_shut_down = True
        while cancel_futures and self._queue:
            self._queue.popleft()[0].cancel()
        for future in self._unfinished if wait else ():
            future._wait(None)

    def _work(self):
        while self._queue:
            future, task = self._queue.popleft()
            if future.set_running_or_notify_cancel():
                try:
                    future.set_result(task())
                except Exception as error:  # noqa: BLE001  # the future raises it
                    future.set_exception(error)
        self._free += 1
