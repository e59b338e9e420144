"""The current build continues a service whose active epoch has begun by any method of switching.

Input: `switches.tar.xz`. Version 2 charges a fee, so the balance shows by which rules each payment is booked.
Processes, loopback sockets and files are real. `test_sites.py` has the transfers.
"""

import contextlib

import pytest
from released.books import Books
from released.build import CURRENT
from released.mixed_cluster import start_replica
from released.old_data import MEMBERS, cluster_of, releases_with, unpack
from released.rollout import second_version
from released.stores import Store

REPLICAS = {
    "in_process": (11, "FeeBank", second_version()),
    "recompute": (11, "FeeBank", ("--version", "2")),
    "rewind": (1, "Bank", ()),
    "take_over": (11, "FeeBank", second_version("FragileBank")),
}
"""Number, class and options of the replica that has answered last."""


@pytest.mark.parametrize("release", releases_with("switches"))
@pytest.mark.parametrize("method", REPLICAS)
def test_the_books_go_on_from_the_disks_and_from_the_store(tmp_path, release, method):
    facts = unpack(release, "switches", method, tmp_path)
    store, (number, machine, options) = Store(tmp_path / "store"), REPLICAS[method]
    store.restore(CURRENT, facts["cluster"], tmp_path / "restored")
    for directory, stores in ((tmp_path, ()), (tmp_path / "restored", store.option)):
        with cluster_of(directory, MEMBERS) as cluster, contextlib.ExitStack() as stack:
            replica = start_replica(cluster, CURRENT, number, *options, *stores, machine=machine)
            stack.enter_context(replica).wait_until_ready()
            books = Books(**facts["books"])
            books.check(cluster)
            books.pay(cluster, fee=facts["fee"])
