"""A service on a stepped cluster, and the command line of its administrator."""

import contextlib
import re
import shlex
from functools import cache, partial

import typer
from sequencer.admin import Admin
from sequencer.cli.app import make_app, run_app
from sequencer.cli.exits import ExitCode
from sequencer.service import open_replica
from support.machines.bank import SERVICE, Bank
from support.promotions import with_brief
from support.stepped.cluster import ADMIN_ADDRESS


@cache
def parser():
    """Return the parser of the command line."""
    return typer.main.get_command(make_app("service"))


class Desk:
    """A service whose replicas run all the time, and the command line of its administrator."""

    def __init__(self, directory, stack, capsys, cluster=None):
        self.bank, self.stack, self.capsys = Bank(directory, cluster, is_registered=False), stack, capsys
        self.cluster, self.programs, self.stacks = self.bank.cluster, {}, {}
        self.settings, self.is_brief = {}, True
        self.admin = Admin(self.cluster.connection, self.cluster.environment)
        self.service = self.admin.service("till", service_id=SERVICE)

    def start(self, machine, version, number, *, settings=(), may_fail=False, **options):
        """Start a replica, and let it run for a while. All but the first one are standbys, unless there are options."""
        program = self.programs[number] = self.cluster.program()
        fields = {"replicas": 1, "hold_bytes": 1 << 30, "tick_s": 0.1} | self.settings | dict(settings)
        settings = self.bank.settings(number, version=version, **fields)
        options = options or {"standby": len(self.programs) > 1}
        self.stacks[number] = self.stack.enter_context(contextlib.ExitStack())
        host = self.stacks[number].enter_context(
            open_replica(settings, [machine], environment=program.environment, **options)
        )
        host.begin()
        program.run(host.turn, may_fail=may_fail)
        self.cluster.run(3)
        return host

    def stop(self, number):
        """Kill a replica."""
        self.programs[number].kill()
        self.stacks[number].close()
        self.cluster.run(0.2)

    def deposit(self, cents):
        """Return the newest balance in the log, after all replicas had time to answer and compare."""
        self.bank.deposit(cents)
        self.cluster.run(4)
        return self.bank.balances()[-1]

    def run(self, line, expected=ExitCode.OK):
        """Run `sequencer service ...`, and return all that it prints. With `is_brief`, one message proves a canary."""
        words = shlex.split(line.removeprefix("sequencer service "))
        if "--node" not in words:
            words += [
                "--node",
                ADMIN_ADDRESS,
                *([] if words[0] == "status" else ["--service-id", str(SERVICE)]),
            ]
        self.capsys.readouterr()
        code = run_app(
            parser(), ["service", *(with_brief(words) if self.is_brief else words)], name="sequencer"
        )
        printed = " ".join("".join(self.capsys.readouterr()).split())
        assert code == expected, printed
        return printed

    def refused(self, line):
        """Run a command that must refuse, and change nothing."""
        before = self.service.history()
        printed = self.run(line, ExitCode.FAILED)
        assert self.service.history() == before
        return printed

    def follow(self, step):
        """Run the command of a step."""
        return self.run(f"sequencer {step.words}")

    def switches(self):
        """Return the history, in short."""
        return [(one.continues, one.version, one.outcome) for one in self.service.history()]


def advised(text):
    """Return the commands in a text."""
    return re.findall(r"`(sequencer service [^`]+)`", text)


@contextlib.contextmanager
def open_desk(tmp_path, monkeypatch, capsys, cluster=None):
    """Return a desk whose commands reach its cluster."""
    with contextlib.ExitStack() as stack:
        found = Desk(tmp_path, stack, capsys, cluster)
        monkeypatch.setattr(
            "sequencer.cli.connection.Admin", partial(Admin, environment=found.cluster.environment)
        )
        monkeypatch.chdir(tmp_path)
        yield found
