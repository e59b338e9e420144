"""`promote` and `rollback` do what they print, or refuse with advice that works.

Real: one node, and replicas that have the code of each earlier version in a
directory. The commands run in this process. Each test has a service and schemas of its own.
Checked: balances as a client sees them, before and after each command.
"""

import contextlib
import itertools
import re
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest
from sequencer.canary.report_file import REPORT, read_report
from sequencer.cli.exits import ExitCode
from sequencer.client.blocking import Client
from sequencer.local import ClusterSettings, run_cluster
from support.expected import expect
from support.processes.dev_cluster import WAIT_S, problem_in, sequencer_here, wait_for
from support.processes.readiness import wait_for_replica
from support.promotions import with_brief

MESSAGES = """
import enum, msgspec
from sequencer.state_machine import *
@message(schema=FIRST_ID)
class Deposit(msgspec.Struct, frozen=True):
    cents: int
@message(schema=FIRST_ID + 1)
class Balance(msgspec.Struct, frozen=True):
    cents: int
"""
BOOKS = """
class Books(StateMachine):
    def __init__(self):
        self.cents = 0
        #INIT
    @handles(Deposit)
    def deposit(self, m, ctx):
        self.cents += m.cents
        #DEPOSIT
        ctx.emit(Balance(self.cents))
    #METHODS
"""
_IDS = itertools.count(100, 10)


@pytest.fixture(scope="module")
def dev(tmp_path_factory):
    with run_cluster(tmp_path_factory.mktemp("rollback") / "cluster", ClusterSettings(nodes=1)) as cluster:
        yield cluster


class Service:
    """One service, with the code of its versions, its replicas and a client."""

    def __init__(self, dev, directory, stack):
        first_id = next(_IDS)
        self.name, self.dev, self.directory, self.stack = f"books{first_id}", dev, directory, stack
        self.messages = MESSAGES.replace("FIRST_ID", str(first_id))
        self.types = {}
        exec(self.messages, self.types)  # noqa: S102  # the text above
        client = stack.enter_context(Client.from_directory(dev.directory))
        self.session = stack.enter_context(client.open_session(self.name))

    def write(self, version, messages=None, **parts):
        code = BOOKS
        for name, text in parts.items():
            code = code.replace(f"#{name.upper()}", text)
        (self.directory / str(version)).mkdir(exist_ok=True)
        (self.directory / str(version) / "books.py").write_text((messages or self.messages) + code)

    def start(self, version, *options, replica=None):
        previous = [f"--previous={one}={self.directory / str(one)}" for one in range(1, version)]
        command = [sys.executable, "-B", "-m", "sequencer.cli", "service", "books:Books", "--from-clients"]
        command += [f"--name={self.name}", f"--version={version}", f"--replica={replica or version}"]
        log = self.directory / f"{version}-{replica}.log"
        with log.open("w") as errors:
            process = subprocess.Popen(
                [*command, f"--dir={self.dev.directory}", *previous, *options],
                cwd=self.directory / str(version),
                stderr=errors,
            )
        self.stack.callback(kill, process)
        wait_for_replica(self.dev.admin.leader_endpoint, self.name, replica or version, process.poll)
        return process

    def deposit(self, cents):
        return self.session.call(
            self.name, self.types["Deposit"](cents), self.types["Balance"], timeout_s=WAIT_S
        ).cents

    def command(self, *words):
        """Return exit code, output and errors of `sequencer service ...`."""
        done = self._run(*words)
        return done.returncode, " ".join(done.stdout.split()), " ".join(done.stderr.split())

    def _run(self, *words):
        return sequencer_here("service", *with_brief(words), self.name, f"--dir={self.dev.directory}")

    def problem(self, *words):
        done = self._run(*words, "--output=json")
        assert done.returncode == ExitCode.FAILED, done
        return problem_in(done)

    def unmet(self, *words):
        """Return the conditions for which `sequencer service ...` refuses a switch."""
        problem = self.problem(*words)
        assert problem["code"] == "conditions_unmet", problem
        return problem["facts"]["unmet"]

    def refusal(self, *words):
        code, out, err = self.command(*words)
        assert (code, out) == (ExitCode.FAILED, ""), err
        return err

    def until_ready(self, version):
        path = self.dev.directory / "services" / f"{self.name}-{version}-{version}" / REPORT

        def look():
            # A message counts only if it comes after the start of the canary's first round.
            self.deposit(0)
            report = read_report(path)
            return True if report is not None and report.compared and not report.awaits_digest else None

        wait_for(look, f"a ready version {version}")

    def promote(self, version):
        self.until_ready(version)
        self._switch(version, "promote")

    def rollback(self, version, *options):
        self._switch(version, "rollback", *options)

    def _switch(self, version, *words):
        done = self._run(*words)
        assert done.returncode == ExitCode.OK, done.stderr
        expect(done.stdout)
        assert re.search(r"version (\d+)", done.stdout)[1] == str(version)


def kill(process):
    process.kill()
    process.wait()


@pytest.fixture
def service(dev, tmp_path):
    with contextlib.ExitStack() as stack:
        yield Service(dev, tmp_path, stack)


def test_each_rollback_is_judged_on_the_current_state_and_goes_to_the_version_that_answered(service):
    service.write(1)
    hold = "self.held += m.cents * (m.cents == 9000)"
    remind = "self.timer = ctx.schedule('remind', at=ctx.time_ns + 10**13) if m.cents == 11 else self.timer"
    cancel = "if m.cents == -11: ctx.cancel(self.timer); self.timer = 0"
    timer = "@on_timer('remind')\n    def remind(self, ctx): pass"
    service.write(
        2,
        init="self.held, self.timer = 0, 0",
        deposit="\n        ".join((hold, remind, cancel)),
        methods=timer,
    )
    service.write(3, deposit="self.cents -= m.cents == 100", methods=timer)
    one = service.start(1)
    service.start(2)
    service.promote(2)
    kill(one)
    service.deposit(9000)
    expect(said := service.refusal("rollback"))
    assert "Books.held" in said
    service.deposit(11)
    expect(said := service.refusal("rollback", "--accept=Books.held"))
    assert "Books.remind" in said
    assert service.deposit(-11) == 9000
    service.rollback(1, "--accept=Books.held")
    expect(service.unmet("rollback")[-1], numbers=True)

    three = service.start(3)
    service.promote(3)
    assert service.deposit(100) == 9099
    kill(three)
    service.start(3)
    service.rollback(1)
    assert service.deposit(100) == 9199


def fail_at_13(service, word):
    """Run a command whose switch takes effect later, at a balance of 13, and return its error."""

    def look():
        status = service.dev.leader()
        return status.positions.commit, next(
            one.newest_epoch for one in status.services if one.name == service.name
        )

    position, epoch = look()
    with ThreadPoolExecutor(1) as pool:
        done = pool.submit(service.refusal, word, f"--at={position + 80_000}")
        wait_for(lambda: done.done() or look()[1] > epoch or None, "the switch in the log")
        assert service.deposit(13) == 13
        service.session.publish_many([service.types["Deposit"](0)] * 1500)
        return done.result()


def test_a_promotion_that_fails_prints_no_success_and_its_advice_works(service):
    service.write(1)
    service.write(
        2, methods="@migrates(from_version=1)\n    def forward(self, before): assert before.cents != 13"
    )
    service.start(1)
    service.start(2)
    service.until_ready(2)
    said = fail_at_13(service, "promote")
    assert re.findall("`sequencer service ([^`]+) --dir ([^`]+)`", said) == [
        (f"rewind {service.name} --wait 0", str(service.dev.directory)),
        (f"take-over {service.name}", str(service.dev.directory)),
    ]
    assert service.command("rewind", "--wait=0")[0] == service.command("take-over")[0] == ExitCode.OK
    assert service.deposit(1) == 14


def test_a_rollback_that_fails_prints_no_success_and_its_advice_works(service):
    service.write(1)
    service.write(2, methods="@migrates(to_version=1)\n    def back(self, before): assert self.cents != 13")
    service.start(1)
    two = service.start(2)
    service.promote(2)
    expect(said := fail_at_13(service, "rollback"))
    assert re.findall(r"version (\d)", said)[-1] == "2"
    kill(two)
    service.write(2)
    service.start(2)
    assert service.deposit(1) == 14
