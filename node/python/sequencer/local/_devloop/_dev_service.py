"""One service of `sequencer dev`: its replicas, and new versions of its code.

Changed code becomes the next version. It computes its state from the start of the log, and is then promoted.
Invariant: a replica starts only while the files have the content that was recorded for its version.
"""

import contextlib
import shlex
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Final

import msgspec

from sequencer._cluster_file import DEFAULT_DIRECTORY
from sequencer._problems import Step, as_sentences, in_shell
from sequencer._project import ServiceEntry
from sequencer._text._printable import printable
from sequencer.admin import judge_services, wait_for
from sequencer.errors import FailedError, SequencerError
from sequencer.local._devloop._dev_output import of_application, show_output
from sequencer.local._devloop._dev_settings import REPLICAS_MAX, RunOptions
from sequencer.local._devloop._dev_snapshots import delete_stored_snapshots
from sequencer.local._restarts import SupervisedProcess
from sequencer.local._running import RunningCluster
from sequencer.local.code import CodeRecord, read_code_record, remove_bytecode, write_code_record
from sequencer.local.events import CodeReplayed, DevEvent, NoticeKind, ReplicasStarted, ServiceNotice
from sequencer.local.processes import stop_all
from sequencer.local.project import project_files
from sequencer.node.logs import has_event
from sequencer.node.status import NodeStatus, ServiceStatus
from sequencer.verdict.past_rules import consent_for, epochs_of_other_versions

_ANSWERS_S_MAX: Final = 5.0
"""Longest wait for the answers to the newest message. After it, the replay compares the earlier ones."""


def directory_option(directory: Path) -> str:
    """Return the end of an advised command, which selects the cluster."""
    return "" if directory == DEFAULT_DIRECTORY else f" --dir {shlex.quote(str(directory))}"


def advice_in(directory: Path, *steps: Step) -> str:
    """Return steps as sentences whose commands select the cluster in a directory."""
    return as_sentences(steps, in_shell(directory_option(directory)))


class ServiceSupervisor:
    """See the module's description.

    Attributes:
        code: The newest code that has passed its check.
        is_rejected: Whether the files contain other code, which cannot run.
    """

    def __init__(
        self,
        cluster: RunningCluster,
        entry: ServiceEntry,
        options: RunOptions,
        report: Callable[[DevEvent], None],
    ) -> None:
        self.entry = entry
        self.code = read_code_record(cluster.directory, entry.entrypoints, entry.name)
        self.is_rejected = False
        self._cluster, self._options, self._report = cluster, options, report
        self._replicas: dict[int, SupervisedProcess] = {}
        self._retiring: dict[int, SupervisedProcess] = {}
        self._words: list[str] = []
        self._unready: set[int] = set()
        self._check: _Check | None = None
        self._passed: tuple[CodeRecord, CodeReplayed] | None = None
        """Code that has passed its check, and is not recorded yet."""
        self._is_look_due = False
        self._tried: tuple[tuple[str, ...], dict[Path, object]] | None = None
        self._reported: tuple[int, str] | None = None

    @property
    def checking_s(self) -> float | None:
        """For how long changed code has been in its check; None if there is none."""
        return None if self._check is None else time.monotonic() - self._check.started_s

    @property
    def newest(self) -> CodeRecord:
        """The newest code that has passed its check."""
        return self.code if self._passed is None else self._passed[0]

    @property
    def is_ready(self) -> bool:
        """Whether all replicas run the present code, and answer."""
        is_current = self._check is None and not self.is_rejected
        return is_current and self._reported == (self.code.version, "up") and not self._unready

    @property
    def has_failed(self) -> bool:
        """Whether the service waits for its developer."""
        is_stuck = self._reported in ((self.code.version, "halted"), (self.code.version, "diverged"))
        is_given_up = any(one.is_given_up for one in self._replicas.values())
        return self._check is None and (self.is_rejected or is_stuck or is_given_up)

    @property
    def is_steady(self) -> bool:
        """Whether the service is ready or has failed, so that waiting for it changes nothing."""
        return self.is_ready or self.has_failed

    def look(self, leader: NodeStatus, *, may_be_edited: bool) -> None:
        """Check changed code.

        Raises:
            FailedError: The code cannot run, and the options are strict.
        """
        if self._check is not None and (result := self._check.result()) is not None:
            self._check = None
            self._end_check(*result)
            # The developer may have edited a file during the check.
            self._is_look_due = self._options.reload
            return
        may_be_edited, self._is_look_due = may_be_edited or self._is_look_due, False
        if self._check is not None or not (may_be_edited or not (self._replicas or self.is_rejected)):
            return
        # Another form of the command may have run this service since the record was written.
        if not self._replicas and any(
            (one.run_by or one.version) > self.code.version for one in self._own(leader)
        ):
            self.code = msgspec.structs.replace(self.code, digest="")
        if self._is_current():
            self.is_rejected, self._tried, self._passed = False, None, None
        else:
            self._begin_check(leader)

    def record(self, leader: NodeStatus, others: Mapping[str, CodeRecord]) -> None:
        """Make checked code the next version, unless it adds an output, or `once` for a message, of another service."""
        if self._passed is None:
            return
        # The SDK loads slowly, and a cluster without a service does not need it.
        from sequencer.state_machine._keys import shared_keys
        from sequencer.state_machine.sent_messages import shared_outputs

        code, replayed = self._passed
        outputs = {name: one.outputs or {} for name, one in others.items()}
        outputs[code.name] = _added(code.outputs or {}, self.code.outputs or {})
        keyed = {name: one.keyed for name, one in others.items()} | {
            code.name: _added(code.keyed, self.code.keyed)
        }
        if text := shared_outputs(outputs).get(code.name) or shared_keys(keyed).get(code.name):
            if not self.is_rejected:
                self._reject(str(self.entry.error(text)))
            return
        differences = () if replayed.shadow is None else replayed.shadow.differences
        if differences and leader.retention.restores and not self.code.version and not self._options.reload:
            if not self.is_rejected:
                active = max(one.run_by or one.version for one in leader.services if one.name == code.name)
                step = Step(
                    "To keep the restored state, start the cluster with --no-project, and the code that has written "
                    "its log with {command}.",
                    "service run",
                    ("MODULE:CLASS", "--name", code.name, "--version", str(active)),
                )
                self._reject(
                    f"This code would replace the restored state of {code.name} by one that it computes from the log, "
                    f"with other answers. {advice_in(self._cluster.directory, step)}"
                )
            return
        has_timers = self.code.has_timers or code.has_timers
        is_registered = any(one.name == code.name for one in leader.services)
        used = self._cluster.admin.service(code.name).highest_version() if is_registered else 0
        self.code = msgspec.structs.replace(code, version=max(self.code.version, used) + 1)
        self.is_rejected, self._passed = False, None
        write_code_record(self._cluster.directory, self.code)
        self._retiring, self._replicas = self._retiring | self._replicas, {}
        if replayed.shadow is not None or replayed.log_start > 0:
            self._report(replace(replayed, version=self.code.version))
        # A timer that fires at another time moves its outputs to another cause.
        if has_timers and any(one.computed is None or one.logged is None for one in differences):
            self.notify(
                "warning",
                f"Warning: the outputs of {code.name} stay in the log as they are. A pending timer that this code "
                "would have fired already sends nothing, and a fired one that it fires later sends its outputs again. "
                f"If you have changed when timers are due, begin anew: stop, and delete {self._cluster.directory}.",
            )

    def start_again_if_given_up(self) -> None:
        """Let the next turn start replicas that kept ending, because the reason may have gone."""
        if any(one.is_given_up for one in self._replicas.values()):
            self._stop_replicas()

    def turn(self, leader: NodeStatus, client_schemas: Sequence[int] | None) -> None:
        """Start, restart and promote the replicas. With None for the schemas, new replicas have to wait."""
        if client_schemas is not None:
            is_outdated = not self._replicas or self._words != self._options_for(client_schemas)
            if is_outdated and self._is_current():
                self._stop_replicas()
                self._start(leader, client_schemas)
        for number, one in self._replicas.items():
            live = []
            # A connected replica may not have registered its schemas yet.
            for line in one.new_lines():
                if has_event(line, "ready"):
                    self._unready.discard(number)
                elif has_event(line, "start_history_ignored") and number == min(self._replicas):
                    text = f'Warning: {self.code.name} has begun without history, so start = "history" has no effect.'
                    self.notify("warning", f"{text} To get the history, give the service a new name.")
                elif number == min(self._replicas) and number not in self._unready:
                    # Until it is ready, a replica handles old messages again.
                    live.append(line)
            show_output(self._report, self.code.name, one.process, of_application(live))
            if (how := one.poll()) is not None:
                self._unready.add(number)
                self._report_end(number, one, how)
            if one.is_due and self._is_current():
                one.restart()
        for service in self._own(leader):
            if self._replicas and self._promote(leader, service):
                self._report_health(leader)

    def stop(self) -> None:
        """Stop the replicas and the check."""
        self.cancel_check()
        stop_all(one.process for one in (*self._replicas.values(), *self._retiring.values()))

    def cancel_check(self) -> None:
        """End the check, in which the user's code may hang."""
        if self._check is not None:
            self._check.close()
        self._check = None

    def notify(self, kind: NoticeKind, text: str) -> None:
        """Report something about this service."""
        self._report(ServiceNotice(kind=kind, service=self.code.name, version=self.code.version, text=text))

    def _stop_replicas(self) -> None:
        stop_all(one.process for one in self._replicas.values())
        self._unready, self._replicas = set(self._replicas), {}

    def _own(self, leader: NodeStatus) -> list[ServiceStatus]:
        return [one for one in leader.services if one.name == self.code.name]

    def _is_current(self) -> bool:
        return self.code.machines == self.entry.entrypoints and self.code.is_current()

    def _begin_check(self, leader: NodeStatus) -> None:
        # Broken code may import files that are not recorded yet, so an edit of any file of the project counts.
        machines, stamps = self.entry.entrypoints, project_files(self.code.files)
        if (machines, stamps) == self._tried:
            return
        edited = [file for file, stamp in stamps.items() if self._tried and self._tried[1].get(file) != stamp]
        self._tried, self._passed = (machines, stamps), None
        remove_bytecode((*self.code.files, *edited))
        self._complete_answers(leader)
        data = self._cluster.data_directory(leader.node)
        self._check = _Check([str(data), self.entry.name, self.entry.bad_input, *machines])

    def _end_check(self, printed: bytes, error: str) -> None:
        if error:
            self._reject(error)
            return
        # The SDK loads slowly, and a cluster without a service does not need it.
        from sequencer.replay import ShadowReport

        result = tuple[CodeRecord, ShadowReport | None, int, str]
        code, shadow, start, skipped = msgspec.json.decode(printed.splitlines()[-1], type=result)
        replayed = CodeReplayed(service=code.name, version=0, shadow=shadow, log_start=start, skipped=skipped)
        self.is_rejected, self._passed = False, (code, replayed)

    def _reject(self, error: str) -> None:
        self.is_rejected = True
        if self._options.is_strict:
            raise FailedError(error)
        subject = f"The code of {self.entry.name}" if self._options.is_listed else "This code"
        self.notify("rejected", f"{error}\n{subject} does not run. {self._options.next_step}")

    def _complete_answers(self, leader: NodeStatus) -> None:
        """Have the log prove that the newest message has all its answers, so that the replay finds additional ones.

        The digest of a snapshot proves that. A service that does not answer has nothing to add.
        """
        admin, name = self._cluster.admin, self.code.name
        if not any(one.name == name and one.state == "up" for one in judge_services(leader)):
            return

        def is_on_disk() -> bool:
            return admin.leader().positions.durable >= end

        with contextlib.suppress(SequencerError):
            admin.service(name).snapshot(wait_s=_ANSWERS_S_MAX)
            end = admin.leader().positions.commit
            wait_for(is_on_disk, clock=admin.environment.clock, timeout_s=_ANSWERS_S_MAX, every_s=0.01)

    def _options_for(self, client_schemas: Sequence[int]) -> list[str]:
        return [
            *(f"--client-schema={schema}" for schema in client_schemas),
            *(["--start=history"] if self.entry.start == "history" else []),
            f"--bad-input={self.entry.bad_input}",
            f"--version={self.code.version}",
            f"--replicas={self._options.replicas}",
            # Each edit becomes a version of its own.
            "--no-check-code",
        ]

    def _start(self, leader: NodeStatus, client_schemas: Sequence[int]) -> None:
        name, version, machines = self.code.name, self.code.version, self.code.machines
        first = (version - 1) * (REPLICAS_MAX + 1) + 1
        self._words = self._options_for(client_schemas)
        if self.code.lint:
            self.notify("warning", f"Warning for {name}: {self.code.lint}")
        for replica in range(first, first + self._options.replicas):
            process = self._cluster.start_replica(
                machines,
                service=name,
                replica=replica,
                options=self._words,
                variables={"PYTHONUNBUFFERED": "1"},
            )
            self._replicas[replica] = SupervisedProcess(process)
        self._unready = set(self._replicas)
        self._report(
            ReplicasStarted(
                service=name, version=version, machines=machines, position=leader.positions.commit
            )
        )

    def _report_end(self, number: int, one: SupervisedProcess, how: str) -> None:
        title = f"Replica {number} of {self.code.name}" if self._options.is_listed else f"Replica {number}"
        text = f"{title} has exited ({how})" + (
            "." if how.startswith("SIG") else f": {one.process.log_tail(1)}"
        )
        if one.is_given_up:
            text += f"\nIt keeps exiting soon after its start. {self._options.next_step}"
        elif not self._is_current():
            text += f"\nIt is not restarted, because its code has changed. {self._options.next_step}"
        self.notify("replica_ended", text)

    def _promote(self, leader: NodeStatus, status: ServiceStatus) -> bool:
        """Take the next step towards the recorded version; return whether no step is left."""
        service, is_old = self._cluster.admin.service(status.name), status.version < self.code.version
        if status.until is not None:
            if status.down_s is not None and is_old:
                service.take_over(wait_s=0)
            return False
        if is_old:
            if self._replicas.keys() <= {one.replica for one in status.connected or ()}:
                # Here, new code is meant to apply to the whole past.
                view = service._routes.view()
                past = consent_for(epochs_of_other_versions(view, self.code.version))
                service.force_promote(self.code.version, wait_s=0, discard_state=True, accept=[past])
            return False
        if self._retiring:
            self._retire(leader, status)
        return True

    def _retire(self, leader: NodeStatus, status: ServiceStatus) -> None:
        """Stop the replicas of replaced versions, and delete their files."""
        retiring, self._retiring, directory = self._retiring, {}, self._cluster.directory
        stop_all(one.process for one in retiring.values())
        versions = {replica: replica // (REPLICAS_MAX + 1) + 1 for replica in retiring}
        for replica, version in versions.items():
            shutil.rmtree(directory / "services" / f"{status.name}-{version}-{replica}", ignore_errors=True)
            retiring[replica].process.log.unlink(missing_ok=True)
        # Unused snapshots only take space, so a store that fails is no reason to end the run.
        with contextlib.suppress(SequencerError):
            delete_stored_snapshots(directory, leader, status.id, versions=versions.values())

    def _report_health(self, leader: NodeStatus) -> None:
        """Report each change of the service's health."""
        for health in judge_services(leader, directory_option(self._cluster.directory)):
            # Another command may have promoted a later version.
            news = (self.code.version, health.state)
            if health.name != self.code.name or news == self._reported:
                continue
            if health.state == "up" and not self._unready:
                self._reported, count = news, self._options.replicas
                replicas = f"{count} replica{'' if count == 1 else 's'}"
                self.notify("serving", f"Version {health.version} of {health.name} answers, with {replicas}.")
            elif health.state in ("halted", "diverged"):
                self._reported = news
                self.notify(health.state, "\n".join(map(printable, health.lines())))


class _Check:
    """A run of `_code_check`. Its output goes to files, so that nobody has to read it meanwhile."""

    def __init__(self, arguments: Sequence[str]) -> None:
        self.started_s = time.monotonic()
        self._files = (tempfile.TemporaryFile(), tempfile.TemporaryFile())  # noqa: SIM115  # `close` closes them
        self._process = subprocess.Popen(  # noqa: S603  # this package
            [sys.executable, "-m", "sequencer.local._code_check", *arguments],
            stdin=subprocess.DEVNULL,
            stdout=self._files[0],
            stderr=self._files[1],
            process_group=0,
        )

    def result(self) -> tuple[bytes, str] | None:
        """Return its output and its error, once; None while it runs."""
        if (code := self._process.poll()) is None:
            return None
        for file in self._files:
            file.seek(0)
        printed, error = (file.read() for file in self._files)
        self.close()
        if code == 0 and printed:
            return printed, ""
        return printed, error.decode(errors="replace").strip() or "The code has ended the process."

    def close(self) -> None:
        self._process.kill()
        self._process.wait()
        for file in self._files:
            file.close()


def _added(new: Mapping[int, str], old: Mapping[int, str]) -> dict[int, str]:
    return {schema: name for schema, name in new.items() if schema not in old}
