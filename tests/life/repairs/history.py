"""Plays a history on a stepped cluster, with real replicas and a real `Admin`, and checks the properties."""

import contextlib
import itertools
from collections import Counter
from dataclasses import replace
from unittest.mock import patch
from uuid import UUID

import msgspec
from life.repairs.oracle import Books
from life.story import require
from sequencer import _native
from sequencer._problems import problem_of
from sequencer._records._switch_records import SwitchRecord
from sequencer.admin import SwitchVoidError, UnmetConditionsError
from sequencer.archiving import ArchiverProcess, ArchiverSettings
from sequencer.backup import restore_cluster
from sequencer.errors import SequencerError
from sequencer.node.native import init_restored_node
from sequencer.object_store import ObjectStore
from sequencer.replay import ClusterLog, Replayer
from sequencer.service._readiness import ReadyState
from sequencer.service._switching import _export_chain
from sequencer.types import FrameKind
from sequencer.verdict.unhandled import halted_timer
from support.machines.bank import SERVICE
from support.machines.broker import REBATED, STATEMENT, Audit, Bill, Brokerage, Rules, Statement, broker
from support.stepped.cluster import SteppedCluster
from support.stepped.requester import Requester

_PASSES = "a right repair happens"


class History:
    """One history. Its public methods, except `play`, are the steps."""

    def __init__(self, setting, directory, story):
        self.setting, self.story, self.counts, self.books = setting, story, Counter(), Books()
        self.cluster, self.directory = SteppedCluster(setting.seed), directory
        self.stores = (str(directory / "store"),) * setting.has_store
        self.site = Brokerage(directory, self.cluster, stores=self.stores)
        story.now_s = self.cluster.environment.clock.monotonic
        self._sent, self._restores = [], 0

    def play(self, steps):
        """Play the steps, and check the end."""
        least = 100 if self.setting.chains else _export_chain.CHAINED_BYTES_MIN
        with patch.object(_export_chain, "CHAINED_BYTES_MIN", least):
            self.books.rules[1] = Rules(self.setting.first_fee)
            self.site.release(1, broker(self.setting.first_fee))
            for step in steps:
                self.story.tell(step, depth=0)
                getattr(self, step.name)(*step.arguments)
            self._audit()
            self.restart("all", loses_disk=True)
            for back in range(1, len(self._sent) + 1):
                self.site.trade(*self._sent[-back])
            self._audit()
            self._replay()

    # Clients.

    def trade(self, account, cents):
        """Send a trade with a new key."""
        self._sent.append((account, cents, f"trade-{len(self._sent)}"))
        self.story.tell(f"at {self.site.trade(*self._sent[-1])}")

    def withdraw(self, account, more):
        """Ask for the whole balance, or a cent more, so that the decision depends on all fees."""
        self.trade(account, -self._balance(account) - more)

    def repeat(self, back):
        """Send an earlier trade again."""
        if back <= len(self._sent):
            self.site.trade(*self._sent[-back])

    def bill(self):
        """Begin the job."""
        self.site.send(Bill())

    def wait(self, seconds):
        """Let time pass."""
        self.cluster.run(seconds)

    # Operations.

    def restart(self, which, loses_disk):
        """Kill and start replicas of the active version."""
        self._audit()
        for number in self._numbers(self._version)[: 1 if which == "one" else None]:
            self.site.restart(number, loses_disk=loses_disk)
        self._wait_for_replicas()

    def snapshot(self):
        """Have the replicas save their state."""
        self._audit()
        self.site.mark()
        self.cluster.run(0.5)

    def trim(self):
        """Trim as much as the cluster allows."""
        self.snapshot()
        floor = self.cluster.end_segment()
        self._archive()
        if (holder := self.cluster.status().retention.holder) is not None:
            floor = min(floor, holder.position)
        self.cluster.requester.ask(
            FrameKind.TRIM_FLOOR, _native.encode_body(FrameKind.TRIM_FLOOR, floor=floor)
        )
        self.cluster.run(0.2)
        self.story.tell(f"the log begins at {self.cluster.status().positions.start}")

    def restore(self):
        """Lose all disks, and restore the cluster from its store."""
        if not self.stores:
            return
        self._audit()
        self.cluster.run(0.5)
        self._archive()
        cluster, version = self.cluster, self._version
        self.site.kill(loses_disk=True)
        self.books.read(cluster.log)
        self._restores += 1
        uuid, directory = UUID(int=2 + self._restores), self.directory / f"node-{self._restores}"
        stores = [ObjectStore(one, environment=cluster.environment) for one in self.stores]
        restored = restore_cluster(stores, cluster=str(uuid), source=cluster.connection.cluster)
        config = msgspec.structs.replace(cluster.config, cluster=uuid)
        init_restored_node(msgspec.structs.replace(config, directory=str(directory)), restored.snapshot)
        cluster.put_disk({one.name: one.read_bytes() for one in (directory / "log").iterdir()}, config)
        self.site.requester = cluster.requester = Requester(cluster.connect(), f"restore {self._restores}")
        self.books.position = cluster.status().retention.restores[-1].start
        for index in range(2):
            self.site.start(broker(*self.books.rules[version]), 10 * version + index)
        self._wait_for_replicas()
        self.counts["restores"] += 1
        self._audit()

    def release(self, fee, fault):
        """Promote a new version, whatever it computes."""
        self.books.rules[version := len(self.books.rules) + 1] = Rules(fee, fault)
        self._switch_to(version)

    def roll_back(self):
        """Return to the first version."""
        if self._version != 1:
            self._switch_to(1)

    def repair(self, back, meanwhile):
        """Repair as an operator does: look, and repeat the command with the consents that it names.

        Args:
            back: How many epochs the wrong one lies back; None leaves that to the command.
            meanwhile: What happens between the last report and the switch.
        """
        self.cluster.run(0.5)
        books, active = self.books.read(self.cluster.log), self._version
        is_halted = self._halt() is not None
        # Faulty code is left by the repair itself.
        version = 1 if books.rules[active].fault else active
        before = None if is_halted and version != active else self._audit()
        self._start(version)
        epoch = None if back is None else list(books.epochs)[max(-1 - back, -len(books.epochs))]
        others = [number for number, one in books.epochs.items() if one.version != version]
        since = epoch or max(others or books.epochs)
        options, shown = {"epoch": epoch, "version": version}, []
        switches = self.site.records(SwitchRecord, books.position)
        try:
            self.site.service.repair(on_progress=shown.append, **options)
        except UnmetConditionsError as error:
            self.story.tell(error)
            facts = problem_of(error).facts
        else:
            facts = {"reasons": ["needless"]}
        require(
            self.site.records(SwitchRecord, books.position) == switches,
            "a repair needs a consent",
            "a call without one has begun a switch",
        )
        after, decided = books.read(self.cluster.log).fold(since, books.rules[version])
        reasons = set(facts["reasons"])
        self.counts[f"first calls: {', '.join(sorted(reasons))}"] += 1
        if reasons == {"would_lose"}:
            self._check_preview(shown[0].report, before, after)
            missing = {f"epoch-{one}" for one in books.with_other_fees(since, books.rules[version].fee)}
            missing -= set(facts["lost"])
            require(not missing, "a later epoch needs a consent", f"the refusal does not name {missing}")
            self._accept(facts["lost"], meanwhile, options)
        elif reasons == {"needless"}:
            require(before == after, _PASSES, f"it finds nothing to do, but the state should become {after}")
        else:
            is_previous = since in list(books.epochs)[-2:]
            excuses = {"decisions_differ"} if decided else set()
            excuses |= {"repair_failed", "decisions_differ"} if books.would_undo(since) else set()
            excuses |= {"repair_failed"} if books.version_of_base(since) > version else set()
            excuses |= set() if is_previous and not self._restores else {"no_base"}
            require(reasons and reasons <= excuses, _PASSES, f"epoch {since} is refused for {facts}")
        self._stop_others()
        self._audit()

    def _accept(self, consents, meanwhile, options):
        def before_request(_method, path):
            if path.endswith("/switch"):
                self.cluster.before_request = lambda *_: None
                self._disturb(meanwhile, options["version"])

        self.cluster.before_request = before_request
        try:
            self.site.service.repair(accept=consents, **options)
        except SequencerError as error:
            self.story.tell(error)
            if "by a rollback if it has halted" in str(error) and self._halt() is not None:
                self.counts["halts that need a rollback first"] += 1
                self._switch_to(options["version"])
                self.repair(None, "")
                return
            may_fail = (
                isinstance(error, SwitchVoidError | UnmetConditionsError) or meanwhile == "restarts_node"
            )
            require(may_fail and meanwhile not in ("", "trades"), _PASSES, str(error))
            self.counts[f"repairs that fail while it {meanwhile}"] += 1
        else:
            self.counts["repairs"] += 1
        self.cluster.before_request = lambda *_: None
        self.cluster.run_until(lambda: self.cluster.status().services[0].switch is None, timeout_s=700)

    def _disturb(self, how, version):
        if how == "trades":
            self.trade("ann", 3000)
            self.bill()
            self.cluster.run(0.105)
        elif how == "overdraws":
            self.trade("ann", -self.books.read(self.cluster.log).fold()[0].accounts[0][1].balance - 1)
        elif how == "rebate":
            self.trade("bob", REBATED)
        elif how == "kills":
            self.site.restart(self._numbers(version)[0], loses_disk=True)
        elif how == "restarts_node":
            self.cluster.cut_connections()

    # Helpers.

    @property
    def _version(self):
        return self.cluster.status().services[0].version

    def _numbers(self, version):
        return sorted(one for one in self.site.replicas if one // 10 == version)

    def _balance(self, account):
        found = dict(self._audit().accounts).get(account)
        return max(found.balance, 1) if found else 1

    def _start(self, version):
        if not self._numbers(version):
            self.site.start_version(broker(*self.books.rules[version]), version, standby=True)

    def _switch_to(self, version):
        self._start(version)
        self.site.transfer(version)
        self._stop_others()

    def _stop_others(self):
        if others := [one for one in self.site.replicas if one // 10 != self._version]:
            self.site.kill(*others, loses_disk=True)

    def _wait_for_replicas(self):
        hosts = [one.host for one in self.site.replicas.values()]
        self.cluster.run_until(
            lambda: self._halt() or all(one.ready_state is ReadyState.READY for one in hosts)
        )

    def _halt(self):
        connected = self.cluster.status().services[0].connected
        return next((one.halted_at for one in connected if one.is_active and one.halted_at is not None), None)

    def _archive(self):
        if self.stores:
            program, end = self.cluster.program("archiver"), self.cluster.log.end
            connection = replace(self.cluster.connection, stores=self.stores)
            settings = ArchiverSettings(delay_s=0.1, report_bytes=1)
            process = ArchiverProcess(connection, settings, environment=program.environment)
            program.run(process.turn)
            self.cluster.run_until(lambda: process.archivers[0].position >= end)
            self.cluster.run(0.3)
            program.kill()

    # Properties.

    def _audit(self):
        """Skip whatever halts the service, compare its state with the books, and return it."""
        books, log = self.books, self.cluster.log
        asked = self.site.send(Audit())

        def statements():
            frames = log.frames(asked, FrameKind.OUTPUT)
            return [one.payload for one in frames if (one.cause, one.schema_id) == (asked, STATEMENT)]

        for tries in itertools.count():
            require(tries < 200, "the service answers", str(self.site.service.health().why))
            if self.cluster.scheduler.wait(0.3, statements):
                break
            if (position := self._halt()) is not None:
                self._skip(position)
        state = msgspec.msgpack.decode(statements()[0], type=Statement)
        right, decided = books.read(log).fold(upto=asked)
        require(not decided, "no decision changes", f"the trades at {decided} contradict the state")
        require(state == right, "the books are right", f"the state is {state}, and should be {right}")
        require(len(set(books.ids)) == len(books.ids), "no id is used twice", str(books.ids))
        for key, answer in books.replies:
            require(books.answers[key] == [answer], "a key keeps its answer", f"{key} has got another one")
        (status,) = self.cluster.status().services
        require(not status.diverged, "no replica diverges", str(status.diverged))
        return state

    def _skip(self, position):
        service = self.site.service
        # The report of the replica, which names a timer, follows its halt.
        with contextlib.suppress(SequencerError):
            self.cluster.run(1.2)
            if self._halt() == position:
                timer = halted_timer(service._routes.view(), position)
                service.skip(position, timer=timer or None)
                self.story.tell(f"skips {position}, timer {timer}")
                self.counts["skipped timers" if timer else "skipped messages"] += 1

    def _check_preview(self, report, before, after):
        if before is None or report.position < max((one.position for one in self.books.bookings), default=0):
            return
        shown = {one.name: one for one in report.attributes}
        present = self.books.fold()[0]
        rows = sum(one != other for one, other in zip(present.accounts, after.accounts, strict=True))
        found = shown["Broker.accounts"].count if "Broker.accounts" in shown else 0
        require(found == rows, "the preview is true", f"it shows {found} rows, and {rows} change")
        fees = shown["Broker.fees"].sums[0].after if "Broker.fees" in shown else f"«{present.fees}»"
        require(
            fees == f"«{after.fees}»", "the preview is true", f"it shows fees of {fees}, not {after.fees}"
        )

    def _replay(self):
        cluster, version = self.cluster, self._version
        if not self.stores and cluster.status().positions.start:
            return
        self._archive()
        program = cluster.program("replay")
        code = {number: [broker(*rules)] for number, rules in self.books.rules.items()}
        history = ClusterLog(replace(cluster.connection, stores=self.stores), program.environment)
        report = Replayer(
            code.pop(version), service=SERVICE, version=version, previous=code, name="till"
        ).run(history)
        program.kill()
        require(report.is_equal, "a replay agrees", f"it finds {report.difference or report.violation}")
        self.counts["replays"] += 1
