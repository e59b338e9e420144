"""The programs and commands of the guides and of the README run as printed, and print what the pages show.

Input: the fenced blocks of the pages. They share a directory with the example `accounts`, a cluster of real nodes in
`.sequencer`, and two replicas. test_tutorial.py follows the guides that start clusters of their own.
"""

import os
import re
import shutil
import signal
import subprocess
import sys
import threading
from contextlib import ExitStack, contextmanager
from urllib.request import ProxyHandler, build_opener

import msgspec
import pytest
from prometheus_client.parser import text_string_to_metric_families
from reference.metrics import exporters
from sequencer.admin import Admin, Connection
from sequencer.client.blocking import Client
from sequencer.local.setup import free_ports
from support.processes.dev_cluster import WAIT_S, running, wait_for
from support.processes.readiness import wait_for_replica
from support.shown_output import PAGES, ROOT, Guide, blocks, compare

PROGRAMS = [block for page in PAGES for block in blocks(page) if block.is_program]
DEPOSIT = {"schema_id": 101, "schema_version": 1}


@pytest.fixture(scope="module")
def directory(tmp_path_factory):
    return shutil.copytree(
        ROOT / "examples" / "accounts", tmp_path_factory.mktemp("guides"), dirs_exist_ok=True
    )


@pytest.fixture(scope="module")
def cluster(directory):
    with running(directory / ".sequencer", "--durability", "memory", "--no-restart") as found:
        found.event("leader")
        yield found


@pytest.fixture(scope="module")
def admin(cluster):
    return Admin(Connection.from_directory(cluster.directory))


@contextmanager
def replica(cluster, code, number, *options):
    """Run a replica of the class in `code`/accounts.py."""
    command = [
        sys.executable,
        "-m",
        "sequencer.cli",
        "service",
        "accounts:Accounts",
        "--client-schema",
        "101",
    ]
    command += ["--dir", cluster.directory, "--replica", str(number), "--stop-with-stdin", *options]
    with (
        (code / f"replica-{number}.log").open("wb") as log,
        subprocess.Popen(command, cwd=code, stdin=subprocess.PIPE, stderr=log) as process,
    ):
        yield process


@pytest.fixture(scope="module")
def replicas(cluster, directory, admin):
    """Run two replicas that have booked some deposits, and outvote a third; yield their metrics addresses."""
    addresses = [f"127.0.0.1:{port}" for port in free_ports(2)]
    with ExitStack() as stack:
        for number, address in enumerate(addresses, 1):
            stack.enter_context(replica(cluster, directory, number, "--metrics", address, "--replicas", "3"))
        for number in (1, 2):
            wait_for_replica(admin.leader_endpoint, "accounts", number)
        deposit(cluster, [("ann", 500), *((f"a{number % 50}", number % 100) for number in range(1999))])
        admin.service("accounts").snapshot()
        yield addresses


def deposit(cluster, deposits):
    """Publish deposits, and return their positions."""
    payloads = [msgspec.msgpack.encode({"account": name, "cents": cents}) for name, cents in deposits]
    with Client.from_directory(cluster.directory) as client, client.open_session("deposits") as session:
        return session.publish_many(payloads, **DEPOSIT)


def changed_code(directory, target, old, new):
    """Write the example with one change to another directory, which uses the same cluster."""
    code = (directory / "accounts.py").read_text()
    assert old in code
    (target / "accounts.py").write_text(code.replace(old, new))
    (target / ".sequencer").symlink_to(directory / ".sequencer")
    return target


@pytest.mark.parametrize("program", PROGRAMS, ids=lambda block: block.place)
def test_a_program_runs_and_prints_what_its_page_shows(cluster, directory, program):
    result = subprocess.run(
        [sys.executable, "-W", "error", "-c", program.text],
        cwd=directory,
        capture_output=True,
        text=True,
        check=False,
        timeout=WAIT_S,
    )
    assert (result.returncode, result.stderr) == (0, ""), f"{program.place}: {result.stderr}"
    assert result.stdout, program.place
    if program.output:
        compare(program, result.stdout)


def test_the_guides_have_programs():
    assert "docs/guides/use-the-client.md" in {program.page for program in PROGRAMS if program.output}


def test_top_and_trace(cluster, directory, admin, replicas):
    (position,) = deposit(cluster, [("bob", 250)])
    with Client.from_directory(cluster.directory) as client:
        next(frame for frame in client.subscribe(position) if frame.cause == position)
    done = threading.Event()

    def load():
        with Client.from_directory(cluster.directory) as client, client.open_session("load") as session:
            while not done.wait(0.01):
                session.publish(msgspec.msgpack.encode({"account": "cy", "cents": 1}), **DEPOSIT)

    def has_times():
        sampled = [
            one for service in admin.status().figures if service.state == "ok" for one in service.replicas
        ]
        return len(sampled) == 2 and all(one.handlers and one.handlers[0].mean_s for one in sampled)

    with Guide("docs/guides/verdicts.md") as guide:
        guide.run("`sequencer trace`", directory, values={"271072": position})
        (thread := threading.Thread(target=load)).start()
        try:
            wait_for(lambda: has_times() or None, "processing times of both replicas")
            wait_for(lambda: not admin.status().verdicts(), "the end of all verdicts")
            guide.run("`sequencer top`", directory)
        finally:
            done.set()
            thread.join()
    # The next test replays the log, and expects an answer to each deposit.
    admin.service("accounts").snapshot()


def test_replay_and_debugging(cluster, directory, admin, replicas, tmp_path_factory):
    # This test follows that of `top`, which would report the divergence.
    node = {"10.0.0.1:7401": admin.connection.admin_endpoints[0]}
    changed, faulty = (tmp_path_factory.mktemp(name) for name in ("changed", "faulty"))
    changed_code(directory, changed, "+ deposit.cents", "+ deposit.cents + (deposit.cents == 77)")
    line = "self.balances[deposit.account] = cents"
    changed_code(directory, faulty, line, f"{line} - (deposit.account == 'ann')")
    with Guide("docs/guides/replay.md") as guide:
        guide.run("", directory, values=node)
        guide.run("Differences", changed, values=node, exit_code=6)
        # With a store of its own, it cannot start from the snapshot of the others.
        (faulty / "store").mkdir()
        with replica(cluster, faulty, 3, "--state", "state", "--store", "store") as process:
            assert process.wait(WAIT_S) == 1
        state = {"diverged-state-1": faulty / "state/diverged-state-1"}
        guide.run("Debug a service", directory, values=state, exit_code=6)


def test_real_processes_export_only_metrics_of_the_reference(admin, replicas):
    for process, address in (("Node", admin.connection.admin_endpoints[0]), ("Replica", replicas[0])):
        url = f"http://{address.removeprefix('http://')}/metrics"
        with build_opener(ProxyHandler({})).open(url, timeout=WAIT_S) as answer:
            families = list(text_string_to_metric_families(answer.read().decode()))
        real = {
            (re.sub("_total$", "", one.name), one.type, frozenset(sample.labels) - {"le"}, one.documentation)
            for one in families
            for sample in one.samples
            if one.name.startswith("sequencer_")
        }
        listed = exporters()[process][1]
        assert len(real) > 20
        assert real <= {
            (row.name.removesuffix("_total"), row.type, frozenset(row.labels), row.meaning) for row in listed
        }


def test_doctor_with_a_node_that_is_down(cluster, directory, admin):
    # This test is the last one, because the node stays down.
    admin.transfer_leadership(to=1)
    os.kill(cluster.pids[3], signal.SIGKILL)
    cluster.event("ended")
    wait_for(lambda: [one.id for one in admin.leader().members if not one.is_alive] == [3], "the loss")
    with Guide("docs/guides/doctor.md") as guide:
        guide.run("", directory, exit_code=1)
