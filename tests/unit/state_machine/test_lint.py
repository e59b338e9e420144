"""`sequencer lint`: accepted and rejected code.

Input: pieces of source code, and a module on disk for the command. Checked: the names and lines of the findings.
"""

import importlib
import sys
from pathlib import Path

import pytest
import typer
from sequencer.cli.lint import lint
from sequencer.cli.output import Output
from sequencer.errors import ConfigError
from sequencer.state_machine import MisuseError
from sequencer.state_machine.nondeterminism import find_leaks
from support.expected import expect, expect_error

FOUND = {
    "import time\ntime.time()": "time.time",
    "from time import time\ntime()": "time.time",
    "import datetime as dt\ndt.datetime.now()": "datetime.datetime.now",
    "from datetime import datetime\ndatetime.utcnow()": "datetime.datetime.utcnow",
    "from datetime import date\ndate.today()": "datetime.date.today",
    "import random\nrandom.choice([1])": "random.choice",
    "from uuid import uuid4\nuuid4()": "uuid.uuid4",
    "from uuid import uuid7\nuuid7()": "uuid.uuid7",
    "import os\nos.environ['X']": "os.environ",
    "import threading\nthreading.Lock()": "threading.Lock",
    "import urllib.request\nurllib.request.urlopen('x')": "urllib.request.urlopen",
    "x = object()\nid(x)": "id",
    "y = 'a'\nhash(y)": "hash",
    "f = 'a'\nopen(f)": "open",
    "s = {1, 2}\nfor x in s: print(x)": "set order",
    "s: set[int] = set()\nlist(s)": "set order",
    "s = {1}\n[x for x in s]": "set order",
    "s = {1}\n[*s]": "set order",
    "s = {1}\ns.pop()": "set.pop",
    "s = {'a'}\n','.join(s)": "set order",
    "s = {1}\nlist(x for x in s | {2})": "set order",
    "class A:\n    def f(self, names: set[str]) -> None:\n        for name in names: ...": "set order",
    "class A:\n    names: set[str]\n    def f(self):\n        for name in self.names: ...": "set order",
    "def f():\n    global state\n    state = 1": "global state",
    "def f(ctx):\n    ctx.schedule('x', at=1)": "timer 'x'",
    "from datetime import datetime\ndatetime.fromtimestamp(5)": "datetime.datetime.fromtimestamp",
    "from datetime import date\ndate.fromtimestamp(5)": "datetime.date.fromtimestamp",
    "def f(at):\n    return at.astimezone()": "astimezone",
    "from datetime import datetime\ndatetime(2026, 1, 1).timestamp()": "timestamp",
    "from datetime import datetime\ndatetime.strptime('1', '%d').timestamp()": "timestamp",
    "import time\ntime.localtime(5)": "time.localtime",
    "import time\ntime.mktime(x)": "time.mktime",
    "import time\ntime.gmtime()": "time.gmtime",
    "import time\ntime.strftime('%Y')": "time.strftime",
    "x = 1\nf'{x:n}'": "locale",
    "x = 1\nbreakpoint()": "breakpoint",
    "class A:\n    @answers(Q)\n    def f(self, q, moment):\n        self.count += 1": "changed state",
    "class A:\n    @answers(Q)\n    def f(self, q, moment):\n        self.a[q.id].b = 1": "changed state",
    "class A:\n    @validates(Q)\n    def f(self, q, moment):\n        self.seen.add(q.id)": "changed state",
    "from collections import defaultdict\nclass A:\n    def __init__(self):\n        self.a = defaultdict(int)\n"
    "    @answers(Q)\n    def f(self, q, moment):\n        return R(self.a[q.id])": "changed state",
}
CLEAN = [
    "import time\nx = 1",
    "s = {1, 2}\nfor x in sorted(s): print(x)",
    "s = {1, 2}\nx = 1 in s\nlen(s), min(s), sum(x for x in s)",
    "d = {1: 2}\nfor x in d: print(x)",
    "from datetime import datetime\ndatetime(2026, 1, 1)",
    "class A:\n    id: int\n    def f(self): return self.id",
    "from uuid import UUID\nUUID('0' * 32)",
    "@on_timer('x')\ndef g(ctx):\n    ctx.schedule('x', at=1)",
    "from datetime import UTC, datetime\ndatetime.fromtimestamp(5, UTC)\ndatetime.fromtimestamp(5, tz=UTC)",
    "from datetime import UTC, datetime\ndatetime(2026, 1, 1, tzinfo=UTC).timestamp()",
    "from zoneinfo import ZoneInfo\ndef f(at):\n    return at.astimezone(ZoneInfo('Asia/Tokyo'))",
    "import time\ntime.strftime('%Y', time.gmtime(5))",
    "x = 1\nf'{x:,} {x:5.2f}'",
    "class A:\n    @answers(Q)\n    def f(self, q, moment):\n        found = []\n        found.append(self.a[0])",
    "class A:\n    @handles(Q)\n    def f(self, q, ctx):\n        self.count += 1",
]

MODULE = """
import time
import msgspec
from sequencer.state_machine import Context, StateMachine, handles, message

@message(schema=1)
class Ping(msgspec.Struct, frozen=True):
    n: int

class Leaky(StateMachine):
    @handles(Ping)
    def ping(self, ping: Ping, ctx: Context) -> None:
        print(time.time())
        print(time.monotonic())  # noqa: determinism

class Clean(StateMachine, name="clean"):
    pass
"""


@pytest.mark.parametrize("source", FOUND)
def test_it_is_found_where_it_stands(source: str) -> None:
    (leak,) = find_leaks(source)
    assert leak.name == FOUND[source]
    assert leak.line > 1 or source.startswith("def")
    assert leak.why


@pytest.mark.parametrize("source", CLEAN)
def test_what_is_the_same_everywhere_is_let_through(source: str) -> None:
    assert find_leaks(source) == []


@pytest.fixture
def module(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> str:
    (tmp_path / "linted_module.py").write_text(MODULE)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "path", list(sys.path))
    monkeypatch.delitem(sys.modules, "linted_module", raising=False)
    return "linted_module"


def test_the_command_names_each_line_and_fails(module: str, capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(typer.Exit) as caught:
        lint([f"{module}:Leaky"])
    assert caught.value.exit_code == 1
    (line,) = capsys.readouterr().out.splitlines()
    assert line.startswith("linted_module.py:13:") and "time.time" in line


def test_the_command_prints_json(module: str, capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(typer.Exit):
        lint([f"{module}:Leaky"], Output.JSON)
    assert '"name":"time.time"' in capsys.readouterr().out


def test_a_clean_module_is_said_to_be_one(module: str, capsys: pytest.CaptureFixture[str]) -> None:
    Path("linted_module.py").write_text(MODULE.replace("print(time.time())", "..."))
    lint([f"{module}:Leaky", f"{module}:Clean"])
    expect(capsys.readouterr().out)


SHOP = {
    "linted_shop/__init__.py": "",
    "linted_shop/machine.py": """
from typing import TYPE_CHECKING
from linted_shop.base import Base
from sequencer.state_machine import Context, on_timer
from . import prices
if TYPE_CHECKING:
    from linted_shop import tools
import linted_beside

class Shop(Base):
    @on_timer("late")
    def late(self, payload: None, ctx: Context) -> None: ...
""",
    "linted_shop/base.py": """
from sequencer.state_machine import Context, StateMachine

class Base(StateMachine):
    def wait(self, ctx: Context) -> None:
        ctx.schedule("late", at=1)
        hash("base")
""",
    "linted_shop/prices.py": "from .deep import more\nlist({1})\n",
    "linted_shop/deep/__init__.py": "",
    "linted_shop/deep/more.py": "import linted_library\nid('more')\n",
    "linted_shop/tools.py": "hash('for people')\n",
    "linted_beside.py": "hash('beside')\n",
    "site-packages/linted_library.py": "hash('library')\n",
}


def test_what_a_machine_is_made_of_is_read_too(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    for name, source in SHOP.items():
        path = tmp_path / name
        path.parent.mkdir(exist_ok=True)
        path.write_text(source)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "path", [str(tmp_path), str(tmp_path / "site-packages"), *sys.path])
    # The test loads this module; the state machine uses only its types.
    importlib.import_module("linted_shop.tools")
    with pytest.raises(typer.Exit):
        lint(["linted_shop.machine:Shop"])
    found = {line.split(": ")[0] for line in capsys.readouterr().out.splitlines()}
    assert found == {
        "linted_shop/base.py:7:9",
        "linted_shop/prices.py:2:6",
        "linted_shop/deep/more.py:2:1",
        "linted_beside.py:1:1",
    }


MESSAGES = {
    "linted_trade/__init__.py": "",
    "linted_trade/orders.py": """
import msgspec
from sequencer.state_machine import message

@message(schema=1)
class Order(msgspec.Struct, frozen=True):
    lots: int
""",
    "linted_trade/machine.py": """
import msgspec
from linted_trade.orders import Order
from sequencer.state_machine import Context, StateMachine, handles, message

@message(schema=1)
class Filled(msgspec.Struct, frozen=True):
    text: str

class Trade(StateMachine):
    @handles(Order)
    def order(self, order: Order, ctx: Context) -> None:
        ctx.emit(Filled("all"))
""",
}


def test_two_modules_with_different_messages_of_one_schema_are_named(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    for name, source in MESSAGES.items():
        path = tmp_path / name
        path.parent.mkdir(exist_ok=True)
        path.write_text(source)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "path", [str(tmp_path), *sys.path])
    with pytest.raises(typer.Exit):
        lint(["linted_trade.machine:Trade"])
    (line,) = capsys.readouterr().out.splitlines()
    expect(line, numbers=True)


def test_a_machine_in_rust_has_nothing_to_be_read() -> None:
    with expect_error(typer.BadParameter):
        lint(["sequencer.service.native:Echo"])


def test_what_would_not_start_is_refused(module: str) -> None:
    Path("linted_module.py").write_text(
        MODULE.replace("    pass", "    def __init__(self) -> None: self.x = []")
    )
    with expect_error(MisuseError):
        lint([f"{module}:Clean"])


def test_a_wrong_name_is_a_setting_that_is_wrong(module: str) -> None:
    with pytest.raises(ConfigError):
        lint([f"{module}:NoSuch"])
