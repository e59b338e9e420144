"""The current build replays the log that each release has written, and reproduces it byte for byte.

Input: the logs in `tests/data/released`. Each output of a service must be compared, and so must its digests. The log of
the shop has every kind of skip, which later rules must not change. No cluster and no released build runs.
"""

import json
from pathlib import Path

import pytest
from released.build import CURRENT
from released.log_audit import read_outputs
from released.mixed_cluster import SERVICE, run
from released.old_data import releases_with, unpack
from released.rollout import second_version
from released.shop_floor import ACCOUNTANT, TILL
from released.wallet_office import CODES, WALLETS
from sequencer.types import service_id

BANK, FEE_BANK = "released.bank:Bank", "released.bank:FeeBank"
REPLAYS = [
    ("cluster/whole", SERVICE, [(BANK, "--version", "1"), (BANK, "--version", "2")]),
    ("canary/observing", SERVICE, [(BANK,)]),
    ("records/switched", SERVICE, [(FEE_BANK, *second_version()), (FEE_BANK, "--version", "3")]),
    ("records/shop", TILL, [("released.shop:Till",)]),
    ("records/shop", ACCOUNTANT, [("released.shop:Accountant", "--version", one) for one in "12"]),
    ("switches/in_process", SERVICE, [(FEE_BANK, *second_version())]),
    ("switches/recompute", SERVICE, [(BANK,), (FEE_BANK, "--version", "2")]),
    ("switches/rewind", SERVICE, [(BANK,), (FEE_BANK, "--version", "2")]),
    ("switches/take_over", SERVICE, [(FEE_BANK, *second_version("FragileBank"))]),
    ("sites/east", WALLETS, [(code, "--version", str(version)) for version, code in CODES.items()]),
]
"""Archive and folder, service, and the arguments of the replays that cover all its epochs."""
LOGS = [(release, *one) for one in REPLAYS for release in releases_with(one[0].partition("/")[0])]


@pytest.mark.parametrize(
    ("release", "folder", "service", "replays"), LOGS, ids=[" ".join(one[:3]) for one in LOGS]
)
def test_each_output_of_a_release_is_reproduced(tmp_path: Path, release, folder, service, replays) -> None:
    unpack(release, *folder.split("/"), tmp_path)
    log, store = tmp_path / "node-1", tmp_path / "store"
    options = ("--service", service, "--log", log, *(("--store", store) if store.exists() else ()))
    reports = [json.loads(run(CURRENT, "replay", *words, *options, "-o", "json")) for words in replays]
    assert all(report["is_equal"] for report in reports), reports
    outputs = [frame for frame in read_outputs(log) if frame.source_id == service_id(service)]
    assert sum(report["outputs"] for report in reports) == len(outputs) > 0
    assert sum(report["digests"] for report in reports) > 0
