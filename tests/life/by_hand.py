"""An administrator without Kubernetes, who starts replicas and types `sequencer service ...`."""

import json
import shlex
import shutil
from dataclasses import dataclass
from typing import Any

from life import shell
from life.log_facts import NAME
from life.releases import AUDIT, DEPOSIT, HOLD, Release
from life.story import Violation
from support.promotions import BRIEF, with_brief

WAIT = ("--wait", "4")
COMMON = (
    *("--client-schema", str(DEPOSIT), "--client-schema", str(HOLD), "--client-schema", str(AUDIT)),
    *("--tick", "1"),
)


@dataclass
class Unit:
    """A replica that the administrator has installed: its command line, and its newest process."""

    number: int
    release: Release
    words: list
    previous: tuple = ()
    process: Any = None

    @property
    def version(self):
        """Version of its code."""
        return self.release.version


class ByHand:
    """Has the same methods as `OnKubernetes`. A method that gives an order returns the `Result` of its command."""

    is_synchronous = True
    """Whether nothing happens without an order."""
    status_lag_s = 0.3

    def __init__(self, history):
        self._history, self._ground, self._setting = history, history.ground, history.ground.setting
        self.units = {}

    def run(self, *words):
        """Run `sequencer service ...`."""
        return self._history.command(["sequencer", "service", *map(str, words)], self._ground.flags)

    # Replicas.

    def deploy(self, release, previous=None, *, keeps_disks=False, is_standby=False, is_checked=True):
        """Start the replicas of a release, in place of those with the same version."""
        self.remove(release.version, keeps_disks=keeps_disks)
        words = ["run"] if release.base is None and not is_standby else ["canary", "start"]
        words += ["bank:Bank", "--name", NAME, "--version", str(release.version)]
        words += [] if previous is None else ["--previous", f"{previous.version}=DIRECTORY"]
        words += ["--recompute"] * (release.recomputes and not is_standby)
        # With both options, a replica falls back to a transfer by itself.
        words += ["--standby"] * (previous is not None and self._setting.seed % 7 == 6)
        words += ["--no-check-code"] * (not is_checked)
        for number in range(10 * release.version, 10 * release.version + self._setting.replicas):
            self.install(
                Unit(number, release, [*words, "--replica", str(number)], (previous,) if previous else ())
            )

    def install(self, unit):
        """Start a replica, in place of the one with the same number."""
        if unit.number in self.units:
            self.units[unit.number].process.kill()
        self.units[unit.number] = unit
        self.start(unit)

    def start(self, unit):
        """Start the process of a replica."""
        self._history.starting(unit.release)
        words = ["sequencer", "service", *unit.words, *COMMON, "--state", str(self._state(unit))]
        words += ["--replicas", str(self._setting.replicas), "--agree", str(self._setting.agree)]
        words += [word for one in unit.release.expected for word in ("--expect", f"{one}=intended")]
        words += ["--check-code"] * (not unit.previous and "--no-check-code" not in unit.words)
        words += ["--store", self._ground.store] if self._ground.store else []
        self._ground.story.tell(f"$ sequencer service {shlex.join(unit.words)} &")
        name = f"replica {unit.number}"
        unit.process = self._ground.start(name, [*words, *self._ground.flags], unit.release, unit.previous)

    def remove(self, version, *, keeps_disks=False):
        """Stop the replicas of a version."""
        for unit in [one for one in self.units.values() if one.version == version]:
            self.units.pop(unit.number).process.stop()
            if not keeps_disks:
                self.wipe(unit)

    def wipe(self, unit):
        """Delete the disk of a replica that has ended."""
        shutil.rmtree(self._state(unit), ignore_errors=True)

    def revive(self, *releases):
        """Make sure that the replicas of these releases run."""
        for release in releases:
            units = [one for one in self.units.values() if one.version == release.version]
            if len(units) < self._setting.replicas:
                self.deploy(release, keeps_disks=True)
            for unit in units if len(units) >= self._setting.replicas else ():
                if not unit.process.is_running:
                    self.start(unit)

    def add_previous(self):
        """Behind a rewind, give replicas the `--previous` that the status asks for; their start script may lack it."""
        for _ in range(self._setting.replicas * self._history.log.is_rewound):
            self._ground.run(self.status_lag_s)
            for words, *_ in self.advice()[:1]:
                if "--previous" in words:
                    self.follow(words)

    def retire(self, *needed):
        """Stop the replicas of all other versions."""
        for version in sorted({one.version for one in self.units.values()} - set(needed)):
            self.remove(version)

    def reapply(self, release):
        """Run the start script of an older release again."""
        self.revive(release)

    def recreate(self, release):
        """Lose all replicas with their disks, and install those of the active release.

        They get no `--previous` if the status says that the state is stored for this epoch.
        """
        status = self._ground.service_status(NAME)
        is_cut = status.run_by is None and status.base is not None and status.base.epoch == status.epoch
        kept = [one for one in self.units.values() if one.version == (status.run_by or release.version)]
        for unit in self.units.values():
            unit.process.kill()
        self.retire()
        if is_cut or not kept:
            self.deploy(release)
        for unit in () if is_cut else kept:
            self.install(unit)
        if not is_cut:
            self.add_previous()

    def restart_operator(self):
        """Nothing: there is none."""

    def _state(self, unit):
        return self._ground.directory / f"replica-{unit.number}"

    # Orders.

    def promote(self, release, flags):
        """Promote a canary."""
        return self.run(
            "promote",
            NAME,
            *BRIEF,
            "--version",
            release.version,
            "--min-messages",
            2,
            *WAIT,
            *flags,
        )

    def rollback(self, flags):
        """Return to the version before."""
        return self.run("rollback", NAME, *WAIT, *flags)

    def abort(self, release):
        """Withdraw a canary, and stop it."""
        result = self.run("abort", NAME, "--version", release.version)
        if result.code == 0:
            self.remove(release.version)
        return result

    def skip(self, position):
        """Skip an input."""
        return self.run("skip", NAME, position)

    # Status.

    def differences(self, release):
        """Return whether the status of a canary shows that it differs from the active version."""
        result = self.run("canary", "status", NAME, "--version", release.version, "--output", "json")
        return result.code == 0 and shell.names_difference(json.loads(result.text)["unmet"])

    def answering_version(self):
        """Return the version that answers, if the status says that the service is up; otherwise None."""
        result = self.run("status", NAME, "--output", "json")
        health = json.loads(result.text)[0] if result.code == 0 else {"state": "unknown"}
        return health["version"] if health["state"] == "up" else None

    def advice(self):
        """Return the ways out that the status prints, each as a list of command lines."""
        text = self.run("status", NAME).text
        ways = shell.remedies(text)
        if "If none starts, give up" in text:
            # The administrator finds that out by starting those that have answered.
            runner = self._history.log.runner(self._history.releases)
            units = [one for one in self.units.values() if one.version == runner.version]
            if any(not one.process.error for one in units):
                self.revive(runner)
                return []
            return ways[1:]
        return ways

    def follow(self, words):
        """Run an advised command line, with the code that it asks for."""
        words = shell.without(words, *self._ground.flags[::2])[2:]
        if "MODULE:CLASS" not in words:
            return self.run(
                *with_brief(words), *(WAIT if {"promote", "rollback", "take-over"} & set(words) else ())
            )
        if "NUMBER" in words:
            return self.revive(self._history.release_of(int(shell.option(words, "--version"))))
        version, number = int(shell.option(words, "--version")), int(shell.option(words, "--replica"))
        if (
            number in self.units
            and self.units[number].version != version
            and self.units[number].process.is_running
        ):
            raise Violation("advice works", f"the advised replica number {number} is in use")
        older = [int(word.partition("=")[0]) for word in words if word.endswith("=DIRECTORY")]
        previous = tuple(map(self._history.release_of, older))
        words = ["bank:Bank" if word == "MODULE:CLASS" else word for word in words]
        return self.install(Unit(number, self._history.release_of(version), words, previous))
