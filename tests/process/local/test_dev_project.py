"""`sequencer dev` in a project with two services, a gateway, a linked module and a package. All processes are real."""

import json
import os
import signal
import subprocess
import sys
from contextlib import ExitStack, contextmanager
from pathlib import Path

from support.processes.dev_cluster import WAIT_S, sequencer_here, wait_for
from support.processes.probes import free_address, read_json

SERVING = "{} of cash answers"
"""Only this line of the text for people shows that `dev` has finished a reload."""
MESSAGES = """
from msgspec import Struct
from sequencer.state_machine import message
@message(schema=201)
class Order(Struct, frozen=True): n: int
@message(schema=202)
class Held(Struct, frozen=True): n: int
@message(schema=203)
class Filled(Struct, frozen=True): n: int
"""
CASH = """
import limits, msgs
from sequencer.state_machine import StateMachine, handles
class Cash(StateMachine):
    @handles(msgs.Order)
    def order(self, order: msgs.Order, ctx) -> None: ctx.emit(msgs.Held(order.n))
    @handles(msgs.Filled)
    def filled(self, filled: msgs.Filled, ctx) -> None: pass
"""
BOOK = """
import msgs
from sequencer.state_machine import StateMachine, handles
class Book(StateMachine):
    @handles(msgs.Held)
    def held(self, held: msgs.Held, ctx) -> None:
        filled = msgs.Filled(held.n)
        ctx.emit(filled)
"""
FILES = {
    "msgs.py": MESSAGES,
    "cash.py": CASH,
    "book.py": BOOK,
    "idle.py": "from sequencer.gateway import Gateway\nclass Idle(Gateway):\n    messages = ()\n",
    "pyproject.toml": '[tool.sequencer]\ntypes = ["msgs"]\n',
    "../limits.py": "LIMIT = 1000\n",
}


@contextmanager
def started(line):
    """Run a command, and yield a function that checks that it shows a text to its user."""
    log = Path(f"{line.split()[0]}.log")
    with log.open("wb") as file:
        command = [sys.executable, "-m", "sequencer.cli", *line.split()]
        process = subprocess.Popen(
            command, stdout=file, stderr=file, env=os.environ | {"PYTHONUNBUFFERED": "1"}
        )
    try:
        yield lambda text: wait_for(lambda: text in log.read_text() or None, f"{text!r} in {log.absolute()}")
    finally:
        process.send_signal(signal.SIGTERM)
        process.wait(WAIT_S)


def save(name, text):
    Path("edited").write_text(text)
    Path("edited").replace(name)


def subscribed(*options):
    done = sequencer_here("subscribe", "--no-follow", "-ojson", *options)
    assert done.returncode == 0, done.stderr
    return [one.get("type", one.get("heartbeat")) for one in map(json.loads, done.stdout.splitlines())]


def test_a_project_is_run_shown_and_reloaded(tmp_path, monkeypatch):
    (tmp_path / "shop").mkdir()
    monkeypatch.chdir(tmp_path / "shop")
    for name, text in FILES.items():
        Path(name).write_text(text)
    Path("limits.py").symlink_to("../limits.py")
    with started("dev cash:Cash --nodes 1 --replicas 1 --reload") as shows:
        shows(SERVING.format(1))
        with ExitStack() as others:
            others.enter_context(started("service book:Book"))
            address = free_address()
            others.enter_context(started(f"gateway idle:Idle --group idle --name one --metrics {address}"))
            wait_for(lambda: read_json(address, "/role").get("state") == "active", "an active gateway")
            assert sequencer_here("wait", "service", "book").returncode == 0
            at = sequencer_here("publish", "--type", "msgs:Order", '{"n": 1}').stdout.strip()
            shows("Filled(n=1)")
        shows("Held(n=1)")
        assert "Held(n=1)" in sequencer_here("trace", at).stdout
        assert subscribed("--kind=message") == ["Order"]
        assert set(subscribed("--kind=heartbeat")) == {True}
        assert subscribed("--service=cash", "--class=Held", "--class=203") == ["Held"]

        save("../limits.py", "LIMIT = 500\n")
        shows(SERVING.format(2))
        Path("fees").mkdir()
        save("fees/__init__.py", "def\n")
        save("cash.py", f"import fees{CASH}")
        shows("SyntaxError")
        save("fees/__init__.py", "FEE = 1\n")
        shows(SERVING.format(3))
        assert [one.name for one in Path(".sequencer").glob("cash-*.log")] == ["cash-21.log"]
        assert not list(Path(".sequencer/store").rglob("*-v[12]*"))

        # Only the catalogue knows the class of the logged output.
        save("msgs.py", MESSAGES.replace("202)\nclass Held", "204)\nclass Kept"))
        save("cash.py", CASH.replace("Held", "Kept"))
        shows("Held (schema 202 version 1)")
