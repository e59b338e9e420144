"""The ground of the short form: three real nodes, and replicas as processes that fork and import their own packages."""

import os
import shlex
import signal
import subprocess
import sys
import time

from life import shell
from life.story import require
from sequencer import _native
from sequencer.environment import SYSTEM

_POLL_S = 0.01


class Process:
    """A replica as a process; it has the methods of `Replica`."""

    def __init__(self, words, image, log):
        # The replica ends with the test, because its standard input closes then.
        command = [sys.executable, "-m", "sequencer.cli", *words[1:], "--stop-with-stdin"]
        variables = {**os.environ, "PYTHONPATH": str(image / "site")}
        with log.open("ab") as file:
            self._process = subprocess.Popen(
                command, cwd=image / "app", env=variables, stdin=subprocess.PIPE, stdout=file, stderr=file
            )

    @property
    def is_running(self):
        """Whether it has neither ended nor been killed."""
        return self._process.poll() is None

    def freeze(self, *, is_frozen=True):
        """Send SIGSTOP or SIGCONT."""
        self._process.send_signal(signal.SIGSTOP if is_frozen else signal.SIGCONT)

    def stop(self):
        """Send SIGTERM, and wait for its end."""
        self._process.terminate()
        self.freeze(is_frozen=False)
        self._process.wait(60)
        self._process.stdin.close()

    def kill(self):
        """Send SIGKILL."""
        self._process.kill()
        self._process.wait()
        self._process.stdin.close()


class ProcessGround:
    """Has the methods of `SteppedGround`, except for ambushes, jumps of time, trims and cut connections."""

    patience = 6
    """Factor for the time limits, since processes take time to start, and the host may be busy."""
    has_whole_log = True

    def __init__(self, setting, directory, story, cluster):
        self.setting, self.directory, self.story, self._cluster = setting, directory, story, cluster
        self.store = str(directory / "store") if setting.has_store else ""
        cluster.finalize()
        self.flags = ("--node", ",".join(config.admin for config in cluster.configs.values()))
        self._processes, self._frames, self._customer, self._began_ns = [], [], None, time.time_ns()
        self._reader = self._connect()
        self._reader.subscribe(0)
        story.now_s = lambda: self.seconds(time.time_ns())

    def __enter__(self):
        return self

    def __exit__(self, _, error, __):
        for process in self._processes:
            process.kill()
        if error is not None:
            error.add_note(str(self.story))
            for path in sorted(self.directory.glob("replica*.log")):
                error.add_note(f"{path.name} ends with:\n{path.read_text()[-3000:]}")

    def _connect(self):
        return SYSTEM.transport.connect(self._cluster.name, list(self._cluster.addresses.values()))

    def seconds(self, time_ns):
        """Return a time of the log as the seconds since the start of the history."""
        return (time_ns - self._began_ns) / 1e9

    @property
    def run_s(self):
        """Time since the start of the history."""
        return self.seconds(time.time_ns())

    def run(self, seconds, until=lambda: False):
        """Serve the customer for a time, or until a condition holds; return whether it holds."""
        end_s = time.monotonic() + seconds
        while True:
            self._customer.turn(_POLL_S)
            if (is_done := until()) or time.monotonic() >= end_s:
                return bool(is_done)

    def customer(self, make):
        """Return a client, which runs while the history waits."""
        self._customer = make(self._connect)
        return self._customer

    def read_frames(self):
        """Return the frames that have arrived since the last call."""
        frames = []
        while events := self._reader.poll(_POLL_S):
            for _, at, term, _, data in (event for event in events if event[0] == "frames" and event[4]):
                frames += _native.decode_frames(data, at=at, previous_term=term)
        return frames

    def service_status(self, name):
        """Return what the leader knows about a service."""
        return next(one for one in self._cluster.status(self._cluster.leader()).services if one.name == name)

    def restart_node(self):
        """Kill the leader, and start it again."""
        leader = self._cluster.leader()
        self._cluster.kill(leader)
        self._cluster.start(leader)

    def command(self, words):
        """Run a command line to its end."""
        return shell.run(words)

    def start(self, name, words, release, previous=()):
        """Run the command line of a replica in the image of a release; `previous` has the releases in `--previous`."""
        places = {f"{one.version}=DIRECTORY": f"{one.version}={self._image(one) / 'app'}" for one in previous}
        words = [places.get(word, word) for word in words]
        require("DIRECTORY" not in shlex.join(words), "advice works", "the previous code is not known")
        self._processes.append(Process(words, self._image(release), self.directory / f"{name}.log"))
        return self._processes[-1]

    def _image(self, release):
        directory = self.directory / f"image-{release.digest[:8]}"
        release.write(directory)
        return directory
