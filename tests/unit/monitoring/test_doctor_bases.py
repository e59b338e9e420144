"""`doctor` notices that a store has lost the state of a service. Real replicas on a stepped cluster export it."""

import shutil
from dataclasses import replace

from sequencer.monitoring import diagnose
from support.logs.switched import BULKY, Switched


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
