"""A backup whose state exists only by two codes is migrated, and then restores with the code that answers alone.

Input: stores of the releases whose active version has continued another one in its process, or has returned to one.
Version 2 charges a fee, so the balance shows by which rules each payment is booked. Processes, loopback sockets and
files are real. No replica gets the code of a second version.
"""

import contextlib
import json

import pytest
from released.bank import PAID, PAY
from released.books import Books
from released.build import CURRENT
from released.mixed_cluster import SERVICE, run, run_command, start_replica
from released.old_data import MEMBERS, cluster_of, releases_with, unpack
from released.rollout import promote_standby, second_version, stop_replicas
from released.stores import Store
from sequencer.cli.exits import ExitCode
from sequencer.replay import StoredLog
from sequencer.types import Position

BACKUPS = [
    ("0.4.0", "two_codes", "continued"),
    ("0.4.0", "two_codes", "returned"),
    pytest.param("0.4.0", "two_codes", "taken_over", marks=pytest.mark.soak),
    *(
        pytest.param(release, "stores", "plain", marks=pytest.mark.soak)
        for release in releases_with("stores")
    ),
]
CODE = {1: "Bank", 2: "FeeBank"}


def drill(store, cluster, machine, *options):
    words = ("--service", SERVICE, "--cluster", cluster, *store.option, "-o", "json")
    return ["backup", "drill", f"released.bank:{machine}", *words, *options]


def migration(store, cluster, point="latest", *, first="Bank", second="FeeBank"):
    return drill(store, cluster, second, *second_version(first), "--snapshot-at", point)


def content(directory):
    return {path: path.read_bytes() for path in directory.rglob("*") if path.is_file()}


@pytest.mark.parametrize(("release", "archive", "name"), BACKUPS)
def test_the_restored_service_answers_with_one_code_and_has_a_next_version(tmp_path, release, archive, name):
    facts = unpack(release, archive, name, tmp_path)
    store, books, fee = Store(tmp_path / "store"), Books(**facts["books"]), facts["fee"]
    source, version = facts["clusters"][-1], 2 if fee else 1
    first = "FragileBank" if name == "taken_over" else "Bank"
    assert json.loads(run(CURRENT, *migration(store, source, first=first)))["stored"]["version"] == version

    store.restore(CURRENT, source, tmp_path / "restored")
    with (
        cluster_of(tmp_path / "restored", MEMBERS) as cluster,
        store.copying(cluster, CURRENT),
        contextlib.ExitStack() as stack,
    ):

        def start(number, *options):
            replica = start_replica(cluster, CURRENT, number, *options, *store.option, machine=CODE[version])
            stack.enter_context(replica).wait_until_ready()
            return replica

        cluster.wait_for_version(5)
        for number in (1, 1, 2):
            # With an empty disk, with its own snapshot, and with an empty disk behind the first ones.
            replica = start(number, "--version", str(version))
            books.check(cluster)
            books.pay(cluster, fee=fee)
            if number == 1:
                store.snapshot(cluster, CURRENT)
                stop_replicas([replica])
        start(3, "--version", "3", "--standby", "--expect", "Bank.accounts=the interest has exact decimals")
        promote_standby(cluster, CURRENT, SERVICE, lambda: books.pay(cluster, fee=fee))
        stop_replicas([replica])
        books.pay(cluster, fee=fee)
        assert cluster.admin(cluster.leader()).status().services[0].is_strict


@pytest.mark.parametrize(("shape", "version"), [("continued", 2), ("returned", 1)])
def test_a_snapshot_at_an_earlier_point_has_the_outputs_that_the_log_lacks_there(tmp_path, shape, version):
    (source,) = unpack("0.4.0", "two_codes", shape, tmp_path)["clusters"]
    store = Store(tmp_path / "store")
    alone = drill(store, source, CODE[version], "--version", str(version))
    frames = [one for part in StoredLog(store.option[1]).stream(Position(0)) for one in part.decode()]
    *_, point, last = (one.end for one in frames if one.schema_id == PAY)
    assert len([one for one in frames if one.schema_id == PAID and one.cause < point <= one.at]) > 0

    # A drill begins at the second newest snapshot.
    for position in (point, point, last):
        assert (
            json.loads(run(CURRENT, *migration(store, source, str(position))))["stored"]["position"]
            == position
        )
    report = json.loads(run(CURRENT, *alone))
    assert report["is_equal"] and report["begin"] == point and report["outputs"] > 1


@pytest.mark.parametrize(
    ("options", "code"),
    [
        pytest.param(("FeeBank", *second_version("WrongBank")), ExitCode.DIFFERENT, id="wrong old code"),
        pytest.param(("Bank", *second_version()), ExitCode.DIFFERENT, id="wrong new code"),
        pytest.param(("FeeBank", "--version", "2"), ExitCode.FAILED, id="no old code"),
        pytest.param(("Bank",), ExitCode.FAILED, id="no new code"),
    ],
)
def test_a_state_that_the_log_does_not_confirm_is_not_stored(tmp_path, options, code):
    (source,) = unpack("0.4.0", "two_codes", "continued", tmp_path)["clusters"]
    store, before = Store(tmp_path / "store"), content(tmp_path)
    done = run_command(CURRENT, drill(store, source, *options, "--snapshot-at", "latest"))
    assert done.returncode == code, done.stdout + done.stderr
    assert content(tmp_path) == before
