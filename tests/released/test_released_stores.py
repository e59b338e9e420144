"""The current build verifies, drills and restores the stores that the latest release has written.

Input: a plain and an encrypted store, each with a promoted version, a gateway, and a cluster that was restored once
already (see `write_data`). Processes, loopback sockets and files are real. The restored bank must have the balance that
the payments and fees give, and the gateway must continue from its stored snapshot.
"""

from pathlib import Path

import pytest
from released.books import Books, balance_of
from released.build import CURRENT, Build
from released.old_data import unpack
from released.stores import KEY_VARIABLE, Store
from released.tellers import GROUP


@pytest.mark.parametrize("name", ["plain", "encrypted"])
def test_a_store_of_the_release_is_restored_with_the_right_books(
    tmp_path: Path, latest: Build, name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    facts = unpack(latest, "stores", name, tmp_path)
    monkeypatch.setenv(KEY_VARIABLE, facts["key"])
    store, books = Store(tmp_path / "store"), Books(**facts["books"])
    assert store.is_encrypted() == (name == "encrypted")
    store.verify(CURRENT, facts["clusters"])
    with (
        store.restored(CURRENT, facts["clusters"][-1], tmp_path / "restored", books) as cluster,
        store.copying(cluster, CURRENT),
    ):
        books.pay(cluster, fee=facts["fee"])
        assert balance_of(cluster, GROUP).payments == facts["teller_payments"]
        assert "a snapshot was taken up" in store.run_teller(cluster, CURRENT)
    assert facts["metrics"] and not set(facts["metrics"]) - store.metrics
