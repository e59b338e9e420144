"""Commands in a project with `src`, whose names differ from those of its classes. All processes are real."""

import json
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

import pytest
from sequencer.local import ClusterSettings, run_cluster
from sequencer.local.processes import Process
from support.expected import expect
from support.processes.dev_cluster import running, sequencer, sequencer_here, wait_for
from support.shown_output import ROOT

LIST = """
[tool.sequencer.services.wallets]
entrypoints = ["app:Purses"]
version = 1
[tool.sequencer.gateways.front]
entrypoint = "edges:Door"
config.word = "${WORD}"
[tool.sequencer.readers.post]
entrypoint = "edges:Mail"
config.word = "${WORD}"
[tool.sequencer.programs.web]
command = ["python", "-m", "web"]
"""
APP = """
import logging
from datetime import UTC, datetime
from msgspec import Struct
from sequencer import StateMachine, handles, message
@message(schema=101)
class Pay(Struct, frozen=True): cents: int
@message(schema=102)
class Fee(Struct, frozen=True): ...
class Purses(StateMachine):
    @handles(Pay)
    def pay(self, pay, ctx):
        datetime.now(UTC)
        logging.getLogger(__name__).info("paid-%d", pay.cents)
    @handles(Fee)
    def fee(self, fee, ctx): ...
"""
EDGES = """
import logging
from app import Fee, Pay, Struct, handles
from sequencer.gateway import Gateway
from sequencer.reader import Reader
class Settings(Struct):
    word: str
    def __post_init__(self): print("word", self.word, flush=True)
class Door(Gateway):
    config_type, messages = Settings, ()
class Mail(Reader):
    config_type = Settings
    @handles(Pay)
    async def pay(self, pay, delivery): logging.info("mailed-%d", pay.cents)
def charge(ctx): ctx.emit(Fee())
"""


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("WORD", "sesame")
    Path("src").mkdir()
    Path("pyproject.toml").write_text(LIST)
    for name, text in {
        "app": APP,
        "edges": EDGES,
        "web": "import signal; print('serves'); signal.pause()",
    }.items():
        Path(f"src/{name}.py").write_text(text)


def test_dev_lints_and_shows_what_handlers_log():
    with running(Path(".sequencer"), "--nodes=1", "--durability=memory") as cluster:
        events = cluster.events_until("ready")
        assert any("src/app.py:13" in one["text"] for one in events if one["event"] == "warning")
        assert sequencer_here("publish", "--type", "app:Pay", '{"cents": 7}').returncode == 0
        shown = "".join(one["text"] for one in events if one["event"] == "output")
        while not all(word in shown for word in ("paid-7", "mailed-7", "serves")):
            shown += cluster.event("output")["text"]
        assert "from=sequencer" not in shown


def test_the_tests_of_a_new_project_fail_at_a_finding_until_it_is_exempted():
    template = (ROOT / "node/python/sequencer/local/template/pyproject.toml").read_text()
    Path("pyproject.toml").write_text(LIST + template[template.index("[tool.pytest") :])
    Path("conftest.py").write_text("import app")
    Path("test_app.py").write_text("import app\ndef test(memory_log): memory_log.start(app.Purses)")
    words = [sys.executable, "-m", "pytest", "-p", "no:hypothesispytest"]
    done = subprocess.run(words, capture_output=True, text=True, check=False)
    assert done.returncode == 1
    assert "src/app.py:13" in done.stdout
    Path("src/app.py").write_text(APP.replace("now(UTC)", "now(UTC)  # noqa: determinism"))
    subprocess.run(words, check=True)


def test_commands_take_the_names_of_the_project():
    with run_cluster(Path(".sequencer"), ClusterSettings(nodes=1)) as cluster, ExitStack() as stack:

        def start(line, fact):
            process = Process(line, ["sequencer.cli", *line.split()], Path(f"{line}.log"))
            stack.callback(process.kill)
            wait_for(lambda: process.check() or fact in process.log_tail(100) or None, fact)

        cluster.wait_for_leader()
        start("service run wallets", "service=wallets version=1")
        assert sequencer_here("wait", "service", "wallets").returncode == 0
        wait_for(lambda: cluster.admin.schemas.catalogue().parts or None, "the declaration")
        catalogue = cluster.admin.schemas.catalogue()
        assert ([*catalogue.services.values()], [*catalogue.owners]) == (["wallets"], [101])
        assert json.loads(sequencer("schema", "check", "wallets", "-o", "json").stdout)["ok"]
        start("gateway front --name a", "word sesame")
        start("reader run post", "word sesame")

        Path("pyproject.toml").write_text(LIST.replace("version = 1", "version = 2"))
        start("service canary start wallets --replica 2 --previous 1=.", "service=wallets version=2")
        start("service canary start app:Purses --version 3 --replica 3", "service=wallets version=3")
        for words in (["purses"], ["app:Purses", "--name", "purses"]):
            done = sequencer_here("service", "canary", "start", *words)
            assert done.returncode
            expect(done.stderr)
            assert "wallets" in done.stderr

        # A second service would handle the same commands.
        done = sequencer_here("service", "run", "app:Purses")
        assert done.returncode
        expect(done.stderr)
        assert [one.name for one in cluster.admin.services()] == ["wallets"]
        start("service run app:Purses --name purses", "service=purses")
