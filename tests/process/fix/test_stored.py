"""The messages of a session outlast the disks of its gateways. The node, the service and the gateway are real."""

import json
import shutil

from sequencer.cli.exits import ExitCode
from support.fix.operation import fix, log_on, log_out, trade, wait_for_session
from support.fix.quickfix import Terms
from support.fix.venue import counterparties, run_venue


def test_the_store_has_all_days_after_the_gateway_has_lost_its_disk(tmp_path):
    store = ("--store", str(tmp_path / "store"))
    with run_venue(tmp_path, counterparties(Terms("ACME")), nodes=1, names=("a",), stores=store) as venue:
        wait_for_session(venue, "acme", lambda _: True, "has begun")
        for client_id in ("first", "second", "third"):
            trade(peer := log_on(venue, "acme", "141=Y"), client_id)
            log_out(peer)
        assert venue.gateways["a"].stop() == 0
        shutil.rmtree(venue.gateways["a"].state)
    done = fix(venue, "log", "acme", "--stored", *store, "--from-time", "2020-01-01T00:00Z", "-o", "json")
    messages = [json.loads(line) for line in done.out.splitlines()]
    assert "remark" not in {one["direction"] for one in messages}
    trades = [
        (one["type"], one["text"].split("\x0111=")[1].split("\x01")[0])
        for one in messages
        if one["type"] in "D8"
    ]
    assert trades == [(kind, one) for one in ("first", "second", "third") for kind in "D8"]
    assert done.code == 0

    second = sorted((tmp_path / "store").glob("clusters/*/fix/*/acme/*/0*"))[1]
    second.unlink()
    done = fix(venue, "log", "acme", "--stored", *store, "--from-time", "2020-01-01T00:00Z", "--last", 1)
    assert (done.code, "incomplete" in done.error) == (ExitCode.FAILED, True)
