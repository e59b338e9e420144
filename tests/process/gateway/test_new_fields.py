"""HTTP and FIX gateways with a field that their service lacks refuse its value, and pass its default. All are real."""

from support.fix.fussy import ACME, order
from support.fix.operation import log_on, wait_for_session
from support.fix.venue import UNTIMED, run_venue
from support.http.shop import OPENING
from support.http.site import Site, write_shop


def test_an_http_caller_learns_the_field_and_keeps_its_money_and_its_key(tmp_path):
    with Site(tmp_path / "shop", "--nodes=1", "--durability=memory") as site:
        code = write_shop(tmp_path / "ahead", site.issuer) / "shop.py"
        last = "    lines: tuple[Line, ...] = ()\n"
        code.write_text(code.read_text().replace(last, f'{last}    currency: str = "EUR"\n', 1))
        gateway = site.gateway(FOLDER=code.parent).ready()
        refused = gateway.pay("ann", "key", 9, currency="JPY").json()
        assert refused["code"] == "invalid_request" and "currency" in refused["detail"]
        assert gateway.pay("ann", "key", 1, currency="EUR").status_code == 201
        assert gateway.balance("ann") == OPENING - 1


def test_a_fix_counterparty_gets_a_reject(tmp_path):
    code = {"gateway": "support.fix.ahead:AheadGateway", "machine": "support.fix.fussy:Desk"}
    with run_venue(tmp_path, {"acme": ACME["acme"] | UNTIMED}, nodes=1, names=("a",), **code) as venue:
        wait_for_session(venue, "acme", lambda one: one.mapping, "with its terms")
        with log_on(venue, "acme") as peer:
            answers = []
            for client_id in ("sell", "buy"):
                peer.send(order(client_id))
                answers.append(peer.receive().type)
        assert answers == ["j", "8"]
