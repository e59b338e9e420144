"""The guide to readers runs as printed. A reader then goes through handovers and a restore.

Input: the files and commands of docs/guides/readers.md, with real nodes, replicas and instances.
"""

import contextlib
import json
import re
import subprocess
import sys
from pathlib import Path

from sequencer.client.blocking import Client
from sequencer.types import FrameKind
from support.processes.dev_cluster import WAIT_S, running, sequencer, wait_for
from support.processes.probes import free_address, read_json
from support.shown_output import Guide, blocks

JOURNAL = """
import msgspec
from sequencer.reader import Reader, handles
from sequencer.state_machine import message

@message(schema=102)
class Booked(msgspec.Struct, frozen=True):
    key: str

class Journal(Reader):
    start = "beginning"

    @handles(Booked)
    async def note(self, booked, delivery):
        with open("journal", "a") as file:
            print(booked.key, delivery.key, file=file)
"""


def reader(cluster, name):
    return next(
        (one for one in cluster.ask("reader", "list", "-o", "json")["readers"] if one["name"] == name), None
    )


def journal():
    return [line.split() for line in Path("journal").read_text().splitlines()]


def transfer(cluster, key):
    """Book a transfer, and wait for its effect."""
    body = json.dumps({"request": {"key": key}, "source": "ann", "target": "bob", "cents": 1})
    assert cluster.run("publish", "--type", "ledger:Transfer", body).returncode == 0
    wait_for(lambda: any(one[0] == key for one in journal()) or None, f"the effect of {key}")


@contextlib.contextmanager
def process(*arguments):
    """Run a command in the background."""
    command = [sys.executable, "-m", "sequencer.cli", *arguments]
    with Path(f"{len(list(Path().glob('*.log')))}.log").open("w") as log:
        started = subprocess.Popen(command, stdout=log, stderr=log)
    try:
        yield started
    finally:
        started.terminate()
        started.wait(WAIT_S)


@contextlib.contextmanager
def instance(name, directory=".sequencer", *, state):
    """Run an instance of the journal, from the moment at which it has a state."""
    address = free_address()
    options = "--instance", name, "--dir", directory, "--metrics", address
    with process("reader", "run", "journal:Journal", "--name=journal", *options) as started:
        wait_for(lambda: read_json(address, "/role").get("state") == state, f"state {state} of {name}")
        yield started


def test_receipts_are_sent_as_printed_and_a_reader_outlasts_its_instances_and_its_cluster(
    tmp_path, monkeypatch
):
    assert sequencer("new", tmp_path / "ledger").returncode == 0
    monkeypatch.chdir(project := tmp_path / "ledger")
    for block in blocks("docs/guides/readers.md"):
        if name := re.match(r"# (\w+\.py)\n", block.text):
            Path(name[1]).write_text(block.text)
        elif block.text.startswith("[tool."):
            Path("pyproject.toml").write_text(f"{Path('pyproject.toml').read_text()}\n{block.text}")
    Path("journal.py").write_text(JOURNAL)
    Path("journal").touch()
    with Guide("docs/guides/readers.md") as guide, running(Path(".sequencer"), "--nodes", "1") as cluster:
        assert "1 passed" in guide.run("Test it", project)
        cluster.event("ready")
        assert "To ann@example.com: your balance is 9750" in guide.run("Run it", project)
        assert cluster.run("wait", "reader", "receipts", "--stopped", "--timeout", "2").returncode == 4
        printed = guide.run("When a handler fails", project)
        for name in ("receipts", "unknown"):
            assert cluster.run("wait", "reader", name, "--timeout", "2").returncode == 4
        guide.run("Continue", project, values={"3472": re.search(r"reader skip receipts (\d+)", printed)[1]})
        with Client.from_directory(".sequencer") as client:
            records = b"".join(
                one.payload for one in client.subscribe(live=False, kinds=[FrameKind.CLUSTER_VERSION])
            )
        assert b"KeyError in receipts.py" in records and b"'bob'" not in records

        with instance("a", state="active") as first, instance("b", state="warm") as second:
            transfer(cluster, "before")
            first.terminate()
            assert first.wait(WAIT_S) == 0
            transfer(cluster, "handed-over")
            assert [one[0] for one in journal()] == ["t1", "t2", "before", "handed-over"]
            with instance("c", state="warm"):
                second.kill()
                transfer(cluster, "taken-over")
                with process("backup", "archiver", "--delay", "0.1"):
                    cursor = reader(cluster, "journal")["status"]["cursor"]
                    wait_for(lambda: stored_end(cluster) > cursor or None, "the backup")
    assert len(list(Path("outbox").iterdir())) == 4

    assert sequencer("backup", "restore", "--into", "copy", "--nodes", "1").returncode == 0
    before = journal()
    with running(Path("copy")) as copy, instance("a", "copy", state="off"):
        copy.event("ready")
        body = json.dumps({"request": {"key": "in-the-copy"}, "source": "ann", "target": "bob", "cents": 1})
        assert copy.run("publish", "--type", "ledger:Transfer", body).returncode == 0
        assert "activate" in copy.run("reader", "list").stdout and journal() == before
        original = re.search(r"--instead-of\s+([-\w]+)", copy.run("backup", "activate").stderr)[1]
        activated = copy.run("backup", "activate", "--instead-of", original)
        assert activated.returncode == 0, activated.stderr
        transfer(copy, "activated")
    assert any("is a copy" in log.read_text() for log in Path().glob("*.log"))
    keys = dict(journal())
    assert list(keys)[-3:] == ["taken-over", "in-the-copy", "activated"]
    assert {tuple(one) for one in journal()} == set(keys.items()) and len(set(keys.values())) == len(keys)


def stored_end(cluster):
    return max(
        (one["end"] for one in json.loads(cluster.run("backup", "status", "-o", "json").stdout or "[]")),
        default=0,
    )
