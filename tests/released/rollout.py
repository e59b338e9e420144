"""Takes the bank from version 1 to version 2, which continues the state and charges a fee, and back."""

import contextlib
from collections.abc import Callable, Sequence

from released.build import CURRENT, Build
from released.mixed_cluster import SERVICE, MixedCluster, run_command, start_replica
from sequencer.cli.exits import ExitCode
from support.processes.dev_cluster import wait_for
from support.processes.services import ReplicaProcess


def second_version(previous: str = "Bank") -> tuple[str, ...]:
    """Return the options with which replicas, replays and drills run `FeeBank`."""
    return ("--version", "2", "--previous", f"1=released.bank:{previous}")


_BRIEF = ("--min-messages", "2", "--min-seconds", "0.001")
"""A released command omits the conditions that equal its own defaults, and a newer leader then applies its own."""


class Rollout:
    """Replicas of both versions; each version has one replica per build.

    Args:
        first: Class of version 1.
        options: Further command-line options of the replicas of some builds.

    Attributes:
        old: Replicas of version 1, with their state in `bank-1`, `bank-2`, ...
        new: Replicas of version 2, with their state in `bank-11`, `bank-12`, ...
    """

    def __init__(
        self,
        cluster: MixedCluster,
        stack: contextlib.ExitStack,
        builds: Sequence[Build],
        *,
        first: str = "Bank",
        options: dict[Build, Sequence[str]] | None = None,
    ) -> None:
        self._cluster = cluster
        self._stack = stack
        self._builds = builds
        self._first = first
        self.options = options or {}
        self.old: list[ReplicaProcess] = []
        self.new: list[ReplicaProcess] = []

    def start_old(self) -> None:
        """Start version 1."""
        self.old = self._start(1, self._first)

    def start_new(self) -> None:
        """Start version 2; until its promotion, its replicas are canaries."""
        expected = (
            "--expect",
            "Paid.cents=a fee",
            "--expect",
            "Bank.accounts=a fee",
            "--expect",
            "HowMuch=a fee",
        )
        self.new = self._start(11, "FeeBank", *second_version(self._first), *expected)

    def promote(self, build: Build) -> None:
        """Promote the canaries with the command of one build as soon as they are ready, and stop version 1."""
        refusal = ""

        def look() -> bool | None:
            nonlocal refusal
            done = run_command(build, [*self._command(build, "promote"), *_BRIEF])
            refusal = done.stderr
            return True if done.returncode == ExitCode.OK else None

        try:
            wait_for(look, f"a promotion by {build.name}")
        except AssertionError as error:
            raise AssertionError(refusal) from error
        stop_replicas(self.old)

    def roll_back(self, build: Build) -> str:
        """Return to the code of version 1 with the command of one build; return its error, or nothing."""
        done = run_command(build, self._command(build, "rollback"))
        return "" if done.returncode == ExitCode.OK else done.stderr or f"exit code {done.returncode}"

    def _command(self, build: Build, name: str) -> list[str]:
        if build == CURRENT:
            return ["service", name, SERVICE, *self._cluster.access, *self._cluster.admin_access]
        states = [word for replica in self.new for word in ("--state", str(replica.state))]
        return ["service", "canary", name, SERVICE, *states, *self._cluster.access]

    def _start(self, first_number: int, machine: str, *options: str) -> list[ReplicaProcess]:
        """Start a replica of each build, and wait until each is ready. A restarted replica appends to its log."""
        replicas = [
            self._stack.enter_context(
                start_replica(
                    self._cluster, build, number, *options, *self.options.get(build, ()), machine=machine
                )
            )
            for number, build in enumerate(self._builds, first_number)
        ]
        for replica in replicas:
            replica.wait_until_ready()
        return replicas


def promote_standby(
    cluster: MixedCluster, build: Build, service: str, publish: Callable[[], object], *flags: str
) -> None:
    """Promote the standby of a service with the command of one build; `publish` gives it messages to compare."""
    refusal = ""

    def look() -> bool | None:
        nonlocal refusal
        publish()
        words = [
            "service",
            *["canary"] * (build != CURRENT),
            "promote",
            service,
            *_BRIEF,
            *flags,
            *cluster.access,
            *cluster.admin_access,
        ]
        done = run_command(build, words)
        refusal = done.stderr
        return done.returncode == ExitCode.OK or None

    try:
        wait_for(look, f"a promotion by {build.name}")
    except AssertionError as error:
        raise AssertionError(refusal) from error


def stop_replicas(replicas: Sequence[ReplicaProcess]) -> None:
    """Stop replicas. One that has diverged from the log has already exited with an error."""
    for replica in replicas:
        assert replica.stop() == ExitCode.OK, replica.text()[-2000:]
