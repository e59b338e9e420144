"""`doctor` notices that a store has lost the state of a service. Real replicas on a stepped cluster export it."""

import shutil
from dataclasses import replace

from life import shell
from sequencer.admin import Admin
from sequencer.monitoring import diagnose
from support.logs.switched import BULKY, Switched
from support.stepped.cluster import ADMIN_ADDRESS


def test_a_lost_base_is_found_and_the_advised_snapshot_lets_a_new_replica_start(tmp_path):
    store = tmp_path / "store"

    def codes(stores=(str(store),)):
        found = diagnose(
            replace(till.cluster.connection, stores=stores), environment=till.cluster.environment
        )
        return [one.code for one in found.findings if one.code.startswith("base_")]

    with Switched(tmp_path, stores=[str(store)]) as till:
        till.deposit(BULKY)
        till.start(2, standby=True)
        assert till.switch(2) == "Converted"
        till.cluster.run(5)
        assert (codes(), codes(())) == ([], ["base_unchecked"])
        shutil.rmtree(store / "clusters")
        assert codes() == ["base_missing"]
        till.snapshot()
        assert codes() == []
        till.kill(2)
        till.start(2)
        till.deposit(5, seconds=2)
        assert till.balances() == [BULKY, BULKY + 4]


def test_a_trim_keeps_the_log_in_front_of_a_lost_base_until_the_advised_snapshot(tmp_path, monkeypatch):
    store = tmp_path / "store"
    with Switched(tmp_path, stores=[str(store)]) as till:
        monkeypatch.setattr(Admin.__init__, "__defaults__", (till.cluster.environment,))
        till.deposit(BULKY)
        floor = till.cluster.end_segment()
        # The service also holds the base of its previous epoch.
        for version in (2, 3):
            till.start(version, standby=True)
            assert till.switch(version) == "Converted"
        till.cluster.run(5)

        def trim(position, *options):
            return shell.run(["sequencer", "trim", str(position), "--node", ADMIN_ADDRESS, *options])

        _, first, second, *_ = (one.at for one in till.cluster.log.frames())
        assert trim(first, "--store", str(store)).code == 0
        shutil.rmtree(store / "clusters")
        refusal = trim(floor, "--store", str(store))
        assert refusal.is_refused and till.cluster.status().retention.floor == first
        assert "--unchecked" in trim(second).text and till.cluster.status().retention.floor == first
        assert trim(floor, "--store", str(store), "--unchecked").is_refused
        assert trim(second, "--unchecked").code == 0 and till.cluster.status().retention.floor == second
        (advised,) = shell.quoted_commands(refusal.text)
        assert shell.run(advised).code == 0
        assert trim(floor, "--store", str(store)).code == 0
        assert till.cluster.status().retention.floor == floor
