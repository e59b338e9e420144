"""The processes of the application, and the commands of its administrator."""

import asyncio
import errno
import functools
import io
import json
import os
import shlex
import shutil
import sys
import types
from dataclasses import dataclass
from typing import Any
from unittest import mock

from life.application.images import Image
from life.application.oracle import AUDIT, PAY, READER, SHOP
from life.story import Violation, require
from sequencer.client import Client
from sequencer.reading import ReaderHost, ReaderSettings
from support.stepped.loop import SteppedLoop


@functools.lru_cache(maxsize=512)
def module_of(image):
    """Return the module of an image, under the name that the ground gives to the code of each replica."""
    module = sys.modules["bank"] = types.ModuleType("bank")
    exec(compile(image.source, "bank.py", "exec", dont_inherit=True), vars(module))  # noqa: S102  # our own source
    return module


def connect(ground, loop):
    """Return an asyncio client for the program of an event loop."""
    found, stores = ground.cluster.connection, [ground.store] if ground.store else []
    return Client(found.addresses, cluster=found.cluster, stores=stores, environment=loop.program.environment)


@dataclass
class Unit:
    """An installed replica, and its newest process."""

    service: str
    version: int
    number: int
    image: Image
    words: list
    process: Any = None
    is_trusted: bool = False

    @property
    def name(self):
        """Name of its process and of its directory."""
        return f"{self.service}-{self.number}"


class Site:
    """Starts and stops programs, and runs command lines.

    Attributes:
        units: The installed replicas.
        images: The images that have run under each service and version, the first one first.
        table: The target of the reader.
    """

    def __init__(self, ground):
        self._ground, self._setting, self._story = ground, ground.setting, ground.story
        self.units, self.images = [], {}
        self.table = types.SimpleNamespace(checkpoint=None, rows=[])
        self.reader_image, self._reader, self._full, self._filling = None, None, set(), None
        ground.at_exit(self.kill_reader)
        ground.at_exit(self.free_disks)

    def run(self, *words):
        """Run `sequencer ...`, and add it to the story."""
        words = ["sequencer", *map(str, words)]
        self._story.tell(f"$ {shlex.join(words)}")
        try:
            result = self._ground.command([*words, *self._ground.flags])
        except Exception as error:
            raise Violation("no crash", f"{shlex.join(words)} ends with {error!r}") from error
        if "json" not in words:
            self._story.tell(result.text[:1500] + f"(exit code {result.code})" * bool(result.code), depth=2)
        require(result.code != 2, "advice works", f"{shlex.join(words)} is no valid command line")
        return result

    def status(self):
        """Return what `sequencer status` says about each service and reader, by name."""
        result = self.run("status", "--output", "json")
        found = json.loads(result.text) if result.code == 0 else {"services": [], "readers": []}
        return {one["name"]: one for one in found["services"] + found["readers"]}

    # Replicas.

    def of(self, service, version=None):
        """Return the replicas of a service, or of one of its versions."""
        return [one for one in self.units if one.service == service and version in (None, one.version)]

    def count(self, service):
        """Return how many replicas each version of a service has."""
        return 1 if service == AUDIT else self._setting.replicas

    def deploy(self, service, version, image, *options):
        """Start the replicas of a version; those of any but the first are canaries."""
        words = ["run"] if version == 1 else ["canary", "start"]
        for number in range(10 * version, 10 * version + self.count(service)):
            self.install(Unit(service, version, number, image, [*words, "MODULE:CLASS", *options]))

    def install(self, unit):
        """Start a replica, in place of the one with the same number."""
        for old in [one for one in self.of(unit.service) if one.number == unit.number]:
            old.process.kill()
            self.units.remove(old)
        self.units.append(unit)
        self.start(unit)

    def start(self, unit):
        """Start the process of a replica."""
        images = self.images.setdefault((unit.service, unit.version), [])
        images += [unit.image] * (unit.image not in images)
        machine, ground = unit.service.title(), self._ground
        words = [f"bank:{machine}" if word == "MODULE:CLASS" else word for word in unit.words]
        words += ["--name", unit.service, "--version", unit.version, "--replica", unit.number]
        self._story.tell(f"$ sequencer service {shlex.join(map(str, words))} &  # {unit.image}")
        words += ["--replicas", self.count(unit.service)] * ("--replicas" not in words)
        words += ["--tick", 1, "--state", self.state(unit)]
        words += ["--client-schema", PAY] * (unit.service != SHOP)
        if unit.is_trusted or not self._setting.checks_code:
            words.append("--no-check-code")
        elif self._setting.seed % 2:
            # As on Kubernetes. The other histories have the default.
            words.append("--check-code")
        words += ["--store", ground.store] * bool(ground.store)
        words = ["sequencer", "service", *map(str, words), *ground.flags]
        unit.process = ground.start_in(module_of(unit.image), machine, unit.name, words, [unit.image.digest])

    def remove(self, service, version):
        """Kill the replicas of a version, and delete their disks."""
        for unit in self.of(service, version):
            unit.process.kill()
            self.units.remove(unit)
            self.wipe(unit)

    # Disks.

    def state(self, unit):
        """Return the state directory of a replica."""
        return self._ground.directory / unit.name

    def wipe(self, unit):
        """Replace the disk of a replica that has ended."""
        shutil.rmtree(self.state(unit), ignore_errors=True)
        self._full.discard(str(self.state(unit)))

    def fill(self, unit):
        """Let each write to a new file of a replica fail."""
        self._full.add(str(self.state(unit)))
        if self._filling is None:
            self._filling = mock.patch("io.open", functools.partial(self._open, io.open))
            self._filling.start()

    def free_disks(self):
        """Make room on the disks of all replicas."""
        self._full.clear()
        if self._filling is not None:
            self._filling.stop()
            self._filling = None

    def _open(self, real, file, mode="r", *more, **options):
        if "r" not in mode and str(file).rpartition("/")[0] in self._full:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC), str(file))
        return real(file, mode, *more, **options)

    # The reader.

    def start_reader(self, image):
        """Start the reader, in place of a running one."""
        self.kill_reader()
        self._story.tell(f"the reader starts  # {image}")
        host, loop = self._new_reader(image, "0")
        stopping = asyncio.Event()
        self.reader_image, self._reader = image, (loop, stopping, loop.create_task(host.run(stopping)))

    def try_reader(self, image):
        """Start a second instance, and return its host and its loop."""
        self._story.tell(f"a second reader starts  # {image}")
        host, loop = self._new_reader(image, "canary")
        self._ground.at_exit(loop.kill)
        loop.create_task(host.run(asyncio.Event()))
        return host, loop

    def _new_reader(self, image, instance):
        ground, loop = self._ground, SteppedLoop(self._ground.cluster.program(READER))
        settings = ReaderSettings(
            cluster=ground.cluster.connection.cluster,
            addresses=tuple(ground.cluster.connection.addresses),
            name=READER,
            instance=instance,
            stores=(ground.store,) if ground.store else (),
        )
        return ReaderHost(settings, module_of(image).Statement(self.table), connect(ground, loop)), loop

    def stop_reader(self):
        """Send SIGTERM, and wait for its end."""
        _, stopping, task = self._reader
        stopping.set()
        require(self._ground.run(20.0, task.done), "no crash", "the reader does not stop")
        self.check_reader()

    def kill_reader(self):
        """Send SIGKILL."""
        if self._reader is not None:
            self._reader[0].kill()
            self._reader = None

    def check_reader(self):
        """Raise the error with which the reader's process has ended."""
        if self._reader is not None and (task := self._reader[2]).done() and task.exception():
            raise Violation("no crash", f"the reader ends with {task.exception()!r}") from task.exception()
