"""`sequencer plan` on an edited project with an HTTP gateway, against the saved catalogue of the deployed code."""

import json
import sys
from pathlib import Path

import msgspec
import pytest
from msgspec.structs import replace
from sequencer._project import require_project
from sequencer.catalogue.forms import read_form
from sequencer.catalogue.listing import to_listing
from sequencer.catalogue.values import Catalogue, Owner
from sequencer.cli.app import run
from sequencer.local.declarations import project_parts
from sequencer.types import service_id
from support.expected import expect

CODE = """
from datetime import timedelta
from decimal import Decimal
from msgspec import Struct
from sequencer import Request, Requests, StateMachine, handles, message
from sequencer.state_machine import upcast

@message(schema=1)
class Order(Struct, frozen=True):
    request: Request
    account: str
    book: str
    qty: int

@message(schema=2)
class Filled(Struct, frozen=True):
    account: str
    shares: int
    fee: int = 0

# older

class Books(StateMachine, atomic=True):
    requests: Requests[Filled]
    @handles(Order, once=timedelta(days=1))
    def order(self, order, ctx): ...
"""
TABLE = """
[tool.sequencer.services.books]
entrypoints = ["books:Books"]
[tool.sequencer.http.api]
tokens = { issuer = "i", audience = "a", keys = "keys.json" }
[tool.sequencer.http.api.routes]
"POST /books/{book}" = { command = "Order", owner = "account", answers = { Filled = 201 } }
"GET /fills" = { events = ["Filled"], owner = "account" }
"""
ORDER_V1 = """
@message(schema=1)
class OrderV1(Struct, frozen=True):
    request: Request
    account: str
    book: str
    qty: int
@upcast(Order, from_version=1)
def order_v1(old: OrderV1) -> Order:
    return Order(old.request, old.account, old.book, old.qty)
"""
FILLED_V1 = """
class FilledV1(Struct, frozen=True):
    account: str
    shares: int
    fee: int = 0
@upcast(Filled, from_version=1)
def filled_v1(old: FilledV1) -> Filled: ...
"""
NEW_ORDER = [("schema=1)", "schema=1, version=2)"), ("# older", ORDER_V1)]
NEW_FILLED = [("schema=2)", "schema=2, version=2)"), ("# older", FILLED_V1)]
QUANTITY = ("qty: int", "quantity: int")
PINNED = [
    ('command = "Order"', 'command = "OrderV1"'),
    (
        '"GET /fills"',
        '"POST /v2" = { command = "Order", owner = "account", answers = { Filled = 201 } }\n"GET /fills"',
    ),
]


@pytest.fixture
def plan(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "path", [*sys.path])
    monkeypatch.setattr(sys, "dont_write_bytecode", True)

    def write(edits):
        code, table = CODE, TABLE
        for old, new in edits:
            assert old in code + table
            code, table = code.replace(old, new, 1), table.replace(old, new, 1)
        Path("books.py").write_text(code)
        Path("pyproject.toml").write_text(table)
        sys.modules.pop("books", None)

    def plan(edits, *words, deployed=(), logged=lambda form: read_form(form.to_text())):
        write(deployed)
        owners = {1: Owner(1 + (NEW_ORDER[0] in deployed), None), 2: Owner(1, service_id("books"))}
        parts = tuple(
            replace(part, entries=tuple(replace(one, form=logged(one.form)) for one in part.entries))
            for part in project_parts(require_project(), Catalogue(owners=owners))
        )
        catalogue = Catalogue(parts, owners, {service_id("books"): "books"}, 5, (), 64)
        Path("catalogue.json").write_bytes(msgspec.json.encode(to_listing(catalogue)))
        write(edits)
        code = run(["plan", "--against", "catalogue.json", *words, "-o", "json"])
        printed = capsys.readouterr()
        assert printed.out, printed.err
        found = json.loads(printed.out)
        assert code == (0 if found["ok"] else 1)
        return found

    yield plan
    sys.modules.pop("books", None)


@pytest.mark.parametrize(
    "edits",
    [
        pytest.param([], id="nothing"),
        pytest.param([("qty: int", "qty: int\n    note: str = ''")], id="optional field"),
        pytest.param([("fee: int = 0", "fee: int = 0\n    tax: int = 0")], id="new field of an answer"),
        pytest.param([QUANTITY, *NEW_ORDER], id="renamed field"),
        pytest.param(
            [
                QUANTITY,
                ("account: str\n    book:", "payer: str\n    desk:"),
                ('"account"', '"payer"'),
                ("{book}", "{desk}"),
                *NEW_ORDER,
            ],
            id="renamed owner and parameter",
        ),
        pytest.param([*NEW_ORDER, *PINNED], id="a path for each version"),
    ],
)
def test_a_change_that_callers_cannot_notice_passes(plan, edits):
    found = plan(edits)
    assert found["ok"], found


@pytest.mark.parametrize(
    "edits",
    [
        pytest.param([("/books/", "/book/")], id="path"),
        pytest.param([("201", "200")], id="status"),
        pytest.param([('"GET /fills"', "# ")], id="no events"),
        pytest.param([("tokens =", 'integers = "text"\ntokens =')], id="integers as text"),
        pytest.param([('owner = "account", answers', "everybody = true, answers")], id="new required field"),
        pytest.param(NEW_ORDER, id="new version with the same names"),
        pytest.param([("shares: int", "total: int"), *NEW_FILLED], id="renamed field of an answer"),
        pytest.param([("shares: int", "shares: Decimal"), *NEW_FILLED], id="number becomes text"),
        pytest.param(
            [("    fee: int = 0\n", ""), *NEW_FILLED], id="answer without a field that has a default"
        ),
        pytest.param(
            [
                ("class Filled", "class Done"),
                ("[Filled]", "[Done]"),
                ("Filled =", "Done ="),
                ('"Filled"', '"Done"'),
            ],
            id="name of an event",
        ),
    ],
)
def test_a_change_that_breaks_callers_fails_until_it_is_accepted(plan, edits):
    found = plan(edits)
    assert not found["ok"]
    expect("\n".join(one["text"] for one in found["breaks"]))
    assert plan(edits, *{f"--accept={one['facts']['message']}" for one in found["breaks"]})["ok"]


@pytest.mark.parametrize("fields", ["note: str = ''", "note: str = ''\n    tip: int = 25"])
def test_a_renamed_optional_field_does_not_tell_two_versions_apart(plan, fields):
    memo = "qty: int\n    memo: str = ''"
    older = ("# older", ORDER_V1.replace("qty: int", memo))
    found = plan(
        [("qty: int", f"qty: int\n    {fields}"), NEW_ORDER[0], older], deployed=[("qty: int", memo)]
    )
    assert not found["ok"] and [one["facts"]["message"] for one in found["breaks"]] == ["Order"]


@pytest.mark.parametrize(
    ("options", "kind", "is_ok"),
    [("", "Cents", True), (", array_like=True", "Cents", False), ("", "dict[str, int]", False)],
)
def test_only_a_name_in_the_json_tells_two_versions_of_an_inner_class_apart(plan, options, kind, is_ok):
    classes = "".join(
        f"class {one}(Struct, frozen=True{options}):\n    {one.lower()}: int\n" for one in ("Euros", "Cents")
    )
    inner, older = (
        ("@message(", classes + "@message("),
        ("# older", ORDER_V1.replace("qty: int", "qty: Euros")),
    )
    edits = [inner, ("qty: int", f"qty: {kind}"), NEW_ORDER[0], older]
    assert plan(edits, deployed=[inner, ("qty: int", "qty: Euros")])["ok"] is is_ok


@pytest.mark.parametrize(
    ("before", "after", "is_ok"),
    [
        ("qty: int\n    unit: str", "qty: int\n    unit: str = 'lot'", False),
        ("lots: int = 0", "lots: int = 0\n    qty: int = 1", False),
        ("lots: int = 0", "lots: int = 0\n    note: str = ''", True),
    ],
)
def test_a_deployed_version_must_not_grow_to_fit_the_requests_of_an_older_one(plan, before, after, is_ok):
    found = plan([("qty: int", after), *NEW_ORDER], deployed=[("qty: int", before), *NEW_ORDER])
    assert found["ok"] is is_ok, found


@pytest.mark.parametrize(("path", "is_ok"), [("{book}/{side}", True), ("{side}/{book}", False)])
def test_two_parameters_of_a_path_keep_their_places(plan, path, is_ok):
    side = ("book: str", "book: str\n    side: str")
    assert plan([side, ("{book}", path)], deployed=[side, ("{book}", "{book}/{side}")])["ok"] is is_ok


def test_the_owner_and_a_parameter_do_not_change_places(plan):
    found = plan([("{book}", "{account}"), ('owner = "account", answers', 'owner = "book", answers')])
    assert not found["ok"]
    expect(found["breaks"][0]["text"])


CANCEL = (
    "# older\n\nclass Books(StateMachine, atomic=True):\n",
    """@message(schema=3)
class Cancel(Struct, frozen=True):
    request: Request
    account: str
    book: str
    qty: int
class Books(StateMachine, atomic=True):
    @handles(Cancel, once=timedelta(days=1))
    def cancel(self, cancel, ctx): ...
""",
)


def test_a_route_keeps_its_command_although_another_has_the_same_fields(plan):
    found = plan([CANCEL, ('command = "Order"', 'command = "Cancel"')], deployed=[CANCEL])
    assert not found["ok"] and [one["facts"]["message"] for one in found["breaks"]] == ["Order"]
    expect(found["breaks"][0]["text"])


@pytest.mark.parametrize(
    ("route", "is_ok"),
    [
        ("POST /books/all", False),
        ("PUT /books/all", True),
        ("POST /books/{book}/all", True),
        ("POST /desks/all", True),
        ("POST /{book}/all", True),
    ],
)
def test_a_new_route_takes_no_request_from_a_deployed_one(plan, route, is_ok):
    table = '{ command = "Cancel", owner = "account", answers = { Filled = 201 } }'
    found = plan([CANCEL, ('"GET /fills"', f'"{route}" = {table}\n"GET /fills"')], deployed=[CANCEL])
    assert found["ok"] is is_ok, found


def test_a_route_keeps_the_older_versions_that_it_has_served(plan):
    deployed = [QUANTITY, *NEW_ORDER]
    assert plan(deployed, deployed=deployed)["ok"]
    found = plan([*deployed, PINNED[0]], deployed=deployed)
    assert {one["facts"]["field"] for one in found["breaks"]} == {"OrderV1.qty", "OrderV1.quantity"}


def test_changed_messages_are_unchecked_if_the_catalogue_lacks_the_deployed_routes(plan):
    def without_routes(form):
        return replace(form, served=())

    assert plan([], logged=without_routes)["ok"]
    found = plan([("shares: int", "total: int"), *NEW_FILLED], logged=without_routes)
    assert [one["facts"]["program"] for one in found["unchecked"]] == ["gateway api"]
