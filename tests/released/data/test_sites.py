"""Tables, keys of requests and timers of a release go on, also after that release has moved them to a secondary site.

Input: `sites.tar.xz`. Processes, loopback sockets and files are real. Each recorded request is repeated, and must get
its first answer. One timer has fallen due since the cluster stopped, and one key still waits for its answer.
"""

import shutil

import msgspec
import pytest
from released.build import CURRENT
from released.mixed_cluster import run
from released.old_data import MEMBERS, cluster_of, releases_with, unpack
from released.stores import Store
from released.wallet_office import WALLETS, Office, start_wallets
from sequencer.errors import RejectedError

pytestmark = pytest.mark.parametrize("release", releases_with("sites"))


@pytest.mark.parametrize("source", ["disks", "stored snapshot", "stored export"])
def test_the_service_goes_on(tmp_path, release, source):
    facts = unpack(release, "sites", "west", directory := tmp_path)
    office, store = msgspec.convert(facts["office"], Office), Store(tmp_path / "store")
    if source == "stored snapshot":
        assert WALLETS in run(CURRENT, "backup", "verify", *store.option)
    if source == "stored export":
        folders = list((tmp_path / "store").rglob("services/*/snapshots"))
        assert len(folders) == 2, "those of both sites"
        for folder in folders:
            shutil.rmtree(folder)
    if source != "disks":
        store.restore(CURRENT, facts["clusters"][-1], directory := tmp_path / "restored")
    with (
        cluster_of(directory, MEMBERS) as cluster,
        start_wallets(cluster, CURRENT, 2, 2, *store.option) as replica,
    ):
        replica.wait_until_ready()
        office.wait_until_booked(cluster, "due")
        office.check(cluster)
        office.release(cluster, "waiting")
        office.deposit(cluster)
        office.check(cluster)


def test_the_old_primary_stays_closed(tmp_path, release):
    facts = unpack(release, "sites", "east", tmp_path)
    with cluster_of(tmp_path, MEMBERS) as cluster:
        assert cluster.wait_until_all_agree() >= facts["end"]
        with (
            pytest.raises(RejectedError) as raised,
            cluster.client() as client,
            client.open_session("late") as session,
        ):
            session.publish(b"late")
        assert raised.value.kind == "replaced"
