"""Tests new versions of the exchange's gateway while external clients trade: `make soak` runs it.

Everything is real. A version that numbers its messages differently must not replace any pod, and a good one must
replace them all.
"""

import re

import pytest

from e2e.canaries import wait
from e2e.exchange import GATEWAY
from e2e.images.variants import load_variant

pytestmark = pytest.mark.soak

RATE_PER_S = 25
VERSION = """
import msgspec
from exchange.ws.gateway import WsGateway


class Next(WsGateway):
    def _tell_account(self, account, execution):
        super()._tell_account(account, msgspec.structs.replace(execution, seq=execution.seq + {shift}))
"""


def test_only_a_gateway_that_numbers_alike_gets_the_clients(exchange, provider, tmp_path):
    images = []
    for shift in (0, 1):
        (tmp_path / "next_gateway.py").write_text(VERSION.format(shift=shift), "ascii")
        images.append(load_variant(provider, "sequencer-exchange", f"localhost/gateway:{shift}", tmp_path))
    good, faulty = images
    gateway = next(one for one in exchange.services if one.name == GATEWAY)

    def of_pods(field):
        selector = f"--selector=sequencer.dev/service={GATEWAY}"
        return exchange.namespace.run(
            "get", "pods", selector, f"--output=jsonpath={{.items[*].{field}}}"
        ).split()

    def disturb(trading):
        trading.wait_for_more()
        before = set(of_pods("metadata.uid"))
        gateway.patch({"image": faulty, "entrypoints": ["next_gateway:Next"]})
        wait(gateway, "the difference", lambda: gateway.condition("Canary").get("reason") == "Failed")
        assert re.search(r"the number \d+ instead of \d+", gateway.condition("Canary")["message"])
        assert before <= set(of_pods("metadata.uid"))
        gateway.patch({"image": good})
        wait(gateway, "the rollout", lambda: of_pods("spec.containers[0].image") == [good] * 2)
        gateway.wait_for("Ready")
        trading.wait_for_more()

    trading, proof = exchange.trade(RATE_PER_S, disturb)
    assert proof.faults == []
    assert proof.commands >= trading.decided > 0
