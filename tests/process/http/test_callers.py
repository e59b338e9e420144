"""Joint accounts, odd keys in paths, and a release with a renamed field, with real gateways and a real cluster."""

import contextlib
import json
import shutil
import time
from itertools import islice
from urllib.parse import quote

import pytest
from playwright.async_api import expect
from support.exchange.browser import chromium_running
from support.http.holds import holds_gateway
from support.http.shop import OPENING
from support.http.site import Site
from support.processes.dev_cluster import WAIT_S, wait_for

KEYS = ["2027/01", "a%2Fb", "..", ".", "zoë ?#+", "line\n", "{name}", ""]
OLDER = """

class TransferV1(Struct, frozen=True):
    request: Request
    source: str
    target: str
    cents: int
    memo: str = ""
    lines: tuple[Line, ...] = ()


@upcast(Transfer, from_version=1)
def transfer_v1(old: TransferV1) -> Transfer:
    return Transfer(old.request, old.source, old.target, old.cents, old.memo, old.lines)
"""


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    with Site(tmp_path_factory.mktemp("shop"), "--nodes=1", "--durability=memory", "--reload") as found:
        yield found


@pytest.fixture(scope="module")
def holds(site, tmp_path_factory):
    return holds_gateway(site, tmp_path_factory.mktemp("holds"))


def hold(gateway, caller, owns, key, **fields):
    headers = gateway.headers(caller, key, owns=owns)
    return gateway.client.post("/holds", json={"name": key, "cents": 1} | fields, headers=headers)


def test_two_callers_share_an_account_and_neither_reaches_the_other_ones_own(holds):
    ann, bob = ["joint", 1001], ["joint", "ann"]
    until = time.time() + WAIT_S
    with (
        holds.events("ann", owns=ann, exp=until) as of_ann,
        holds.events("bob", owns=bob, exp=until) as of_bob,
    ):
        next(of_ann), next(of_bob)
        for caller, owns, key, account, status in (
            ("ann", ann, "a", "1001", 201),
            ("bob", bob, "b", "ann", 201),
            ("ann", ann, "c", "ann", 403),
            ("bob", bob, "d", "1001", 403),
            ("1001", [], "e", "1001", 403),
            ("ann", ann, "f", "joint", 201),
            ("bob", bob, "g", "joint", 201),
        ):
            assert hold(holds, caller, owns, key, account=account).status_code == status
        for blocks, names in ((of_ann, ["a", "f", "g"]), (of_bob, ["b", "f", "g"])):
            assert [
                it["data"]["name"] for it in islice((it for it in blocks if it.get("event") == "Held"), 3)
            ] == names
    assert hold(holds, "ann", ann, "h").status_code == 400
    assert hold(holds, "cat", "joint", "i").json()["account"] == "joint"
    for path, status in (("joint/holds/g", 200), ("1001/holds/a", 200), ("ann/holds/b", 403)):
        assert (
            holds.client.get(f"/accounts/{path}", headers=holds.headers("ann", owns=ann)).status_code
            == status
        )


def test_each_key_that_a_command_creates_can_be_named_in_a_path(holds):
    for number, name in enumerate(KEYS):
        held = hold(holds, "dan", "a/b", f"k{number}", name=name).json()
        path = f"/accounts/a%2Fb/holds/{quote(name, safe='').replace('.', '%2E')}"
        assert holds.client.get(path, headers=holds.headers("dan", owns="a/b")).json() == held


def test_a_key_does_not_answer_for_another_account_that_only_the_token_names(holds):
    first, repeat, other = (hold(holds, "hal", owns, "same") for owns in ("org-a", "org-a", "org-b"))
    assert (first.status_code, repeat.json()) == (201, first.json())
    assert (other.json()["code"], other.json()["answer"]) == ("key_reused", first.json())
    named = [hold(holds, "hal", owns, "named", account="org-a") for owns in ("org-a", ["org-a", "org-b"])]
    assert (named[1].status_code, named[1].json()) == (201, named[0].json())


def test_a_body_with_a_field_twice_runs_nothing(holds):
    headers = holds.headers("eve", "k", owns="eve")
    twice = holds.client.post("/holds", content='{"name": "a", "cents": 1, "cents": 700}', headers=headers)
    assert twice.status_code == 400
    saved = holds.client.post(
        "/holds", content='{"name": "a", "cents": 700.0}'.encode("utf-8-sig"), headers=headers
    )
    assert (saved.status_code, repr(saved.json()["cents"])) == (201, "700")


def test_the_page_calls_only_an_answer_of_the_service_definite(site, holds):
    async def story():
        async with chromium.page(f"{holds.url}/docs") as page:
            await page.fill("#token", site.issuer.token("gil", owns="gil"))
            form = page.locator("#hold")

            async def send(body, state):
                await form.locator("textarea").fill(body)
                await form.get_by_text("Send", exact=True).click()
                await expect(form.get_by_role("status")).to_have_attribute("data-state", state)

            await send("{}", "refused")
            await page.route("**/holds", lambda it: it.fulfill(status=502, body="Bad Gateway"), times=1)
            await send('{"name": "a", "cents": 1}', "unknown")
            await send('{"name": "a", "cents": 1}', "answered")

    with chromium_running() as chromium:
        chromium.run(story())


def test_a_repeat_gets_its_first_answer_after_a_release_that_renames_a_field(site, tmp_path):
    old = site.gateway().ready()
    first = old.pay("fay", "k", 5)
    code = (site.folder / "shop.py").read_text()
    for edit in (
        ("schema=101", "schema=101, version=2"),
        ("    target: str\n", "    payee: str\n"),
        ("transfer.target", "transfer.payee"),
        ("\nOPENING =", "from sequencer.state_machine import upcast\n\nOPENING ="),
    ):
        code = code.replace(*edit)
    (site.folder / "edited").write_text(code + OLDER)
    (site.folder / "edited").replace(site.folder / "shop.py")
    wait_for(lambda: site.cluster.event("serving")["version"] == 2 or None, "the promotion")
    old.kill()
    new = site.gateway().ready()
    again = new.pay("fay", "k", 5)
    assert (again.status_code, again.json()) == (201, first.json())
    renamed = new.client.post(
        "/transfers", json={"payee": "till", "cents": 2}, headers=new.headers("fay", "new")
    )
    assert renamed.status_code == new.pay("fay", "old", 1).status_code == 201
    assert new.balance("fay") == OPENING - 8
    # The catalogue has the routes, so `plan` sees that callers would miss one. `dev` would deploy an edit in place.
    copy = shutil.copytree(site.folder, tmp_path / "next", ignore=shutil.ignore_patterns(".*"))
    table = copy / "pyproject.toml"
    table.write_text(table.read_text().replace("POST /transfers", "POST /v2/transfers"))
    with contextlib.chdir(copy):
        done = site.cluster.run("plan", "-o", "json")
    assert [one["facts"]["message"] for one in json.loads(done.stdout)["breaks"]] == ["Transfer"]
