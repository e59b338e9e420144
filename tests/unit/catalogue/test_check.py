"""The rules of `sequencer schema check`, on declarations of real classes. Each catalogue also passes through a file."""

import msgspec
import pytest
from msgspec import Struct, defstruct
from sequencer.catalogue.check import Report, check
from sequencer.catalogue.declaring import entries_of, service_part
from sequencer.catalogue.decoding import CatalogueTypes
from sequencer.catalogue.listing import read_listing, to_listing
from sequencer.catalogue.values import Catalogue, Owner, Part, Use
from sequencer.state_machine import StateMachine, answers, handles, message, schema_of, upcast
from sequencer.state_machine.message_types import MessageTypes
from sequencer.types import service_id
from support.expected import expect

BANK = service_id("bank")
N, TEXT, NOTE = ("n", int), ("n", str), ("note", str, "")


def struct(schema, *fields, version=1, older=None):
    made = message(schema=schema, version=version)(
        defstruct("In" if schema == 1 else "Out", fields, frozen=True)
    )
    if older is not None:
        schema_of(made, "").upcasters[version - 1] = (older, lambda old: old)
    return made


def part(name, *, reads=(), emits=(), past=()):
    uses = [(reads, Use.HANDLES), (emits, Use.EMITS), (past, Use.EMITS | Use.PAST)]
    entries = [entry for classes, use in uses for one in classes for entry in entries_of(one, use)]
    return Part("service" if name in ("bank", "shop") else "reader", name, tuple(entries))


IN, OUT = struct(1, N), struct(2, N)
OUT_2 = struct(2, TEXT, version=2, older=OUT)
DEPLOYED = (part("bank", reads=[IN], emits=[OUT]), part("report", reads=[OUT]))


def findings(new, deployed=DEPLOYED):
    catalogue = Catalogue(deployed, {1: Owner(1, None), 2: Owner(1, BANK)}, {BANK: "bank"}, 4)
    report = check(new, catalogue)
    assert check(new, read_listing(msgspec.json.encode(to_listing(catalogue)).decode())) == report
    return sorted({("break" if one.is_break else "note", one.who, one.field) for one in report.findings})


@pytest.mark.parametrize(
    ("new", "expected"),
    [
        (DEPLOYED, []),
        ([part("bank", reads=[struct(1, N, NOTE)], emits=[struct(2, N, NOTE)])], []),
        ([part("bank", reads=[struct(1, TEXT)], emits=[OUT])], [("break", "service bank", "In.n")]),
        ([part("bank", reads=[struct(1, TEXT, version=2)], emits=[OUT])], [("break", "service bank", "")]),
        ([part("bank", reads=[struct(1, TEXT, version=2, older=IN)], emits=[OUT])], []),
        (
            [part("bank", reads=[struct(1, TEXT, version=2, older=struct(1, TEXT))], emits=[OUT])],
            [("break", "service bank", "In.n")],
        ),
        (
            [part("bank", reads=[IN], emits=[struct(2)])],
            [("break", "clients", "Out.n"), ("break", "reader report", "Out.n")],
        ),
        (
            [part("bank", reads=[IN], emits=[OUT_2])],
            [("break", "reader report", ""), ("note", "clients", "")],
        ),
        (
            [part("bank", reads=[IN], emits=[OUT_2]), part("report", reads=[OUT_2])],
            [("note", "clients", ""), ("note", "reader report", "")],
        ),
        ([part("audit", reads=[struct(2, TEXT)])], [("break", "reader audit", "Out.n")]),
        (
            [part("bank", reads=[IN], emits=[struct(3, N)])],
            [("break", "service bank", ""), ("note", "reader report", "")],
        ),
        ([part("report", reads=[struct(3, N)])], [("break", "reader report", "")]),
        ([part("shop", emits=[OUT])], [("break", "service shop", "")]),
        ([part("bank", emits=[OUT])], [("note", "clients", "")]),
    ],
)
def test_a_change_names_who_breaks(new, expected):
    assert findings(new) == expected


def test_an_input_that_loses_its_sender_is_a_note():
    catalogue = Catalogue(DEPLOYED, {1: Owner(1, None), 2: Owner(1, BANK)}, {BANK: "bank"}, 4)
    (removed,) = check([DEPLOYED[1]], catalogue, is_project=True).findings
    assert (removed.who, removed.is_break) == ("reader report", False)
    expect(removed.text)
    assert check([DEPLOYED[1]], catalogue).findings == []
    assert findings([part("bank", reads=[IN])]) == [("note", "reader report", "")]
    assert findings([part("bank", reads=[IN]), part("report")]) == []


def test_a_field_cannot_return_with_another_type():
    deployed = (part("bank", emits=[OUT], past=[struct(2, N, NOTE)]), DEPLOYED[1])
    new = part("report", reads=[struct(2, N, ("note", int, 0))])
    assert findings([new], deployed) == [("break", "reader report", "Out.note")]


def test_a_break_that_is_deployed_already_is_a_note():
    deployed = (DEPLOYED[0], part("report", reads=[struct(2, TEXT)]))
    assert findings(deployed, deployed) == [("note", "reader report", "Out.n")]
    (note,) = check(deployed, Catalogue(deployed)).findings
    assert note.is_deployed


def test_programs_that_wait_for_each_other_are_a_break():
    ask, ask_2 = struct(3, N), struct(3, TEXT, version=2, older=struct(3, N))
    deployed = (part("bank", reads=[ask], emits=[OUT]), part("shop", reads=[OUT], emits=[ask]))
    new = [part("bank", reads=[ask_2], emits=[OUT_2]), part("shop", reads=[OUT_2], emits=[ask_2])]
    assert [who for kind, who, _ in findings(new, deployed) if kind == "break"] == [
        "service bank",
        "service shop",
    ]


def test_a_field_cannot_return_under_another_name():
    deployed = (part("bank", emits=[OUT], past=[struct(2, N, NOTE)]), DEPLOYED[1])
    new = part("report", reads=[struct(2, N, ("remark", str, ""))])
    assert findings([new], deployed) == [("break", "reader report", "Out.remark")]


@pytest.mark.parametrize(
    ("new", "facts", "is_unchecked"),
    [
        (part("shop", reads=[OUT]), {"position": 64}, False),
        (part("shop", reads=[OUT]), {"position": 64, "unknown": ("service shop",)}, True),
        (part("shop", reads=[OUT]), {}, True),
        (part("shop"), {"position": 64}, True),
        (part("audit", reads=[OUT]), {"position": 64}, True),
        (DEPLOYED[0], {"position": 64, "unknown": ("service bank",)}, True),
        (DEPLOYED[0], {}, False),
    ],
)
@pytest.mark.parametrize("shown", [None, [9]])
def test_a_program_that_may_run_without_a_declaration_is_named(new, facts, is_unchecked, shown):
    saved = msgspec.json.encode(to_listing(Catalogue(DEPLOYED, **facts), shown)).decode()
    unchecked = check([new], read_listing(saved)).unchecked
    assert [one.facts["program"] for one in unchecked] == [str(new)] * is_unchecked


def test_the_listing_of_a_release_is_still_read():
    listing = msgspec.to_builtins(to_listing(Catalogue(DEPLOYED)))
    saved = msgspec.json.encode({key: listing[key] for key in ("cluster_version", "messages")}).decode()
    assert check(DEPLOYED, read_listing(saved, needs_all=True)) == Report([], [1, 2], [])


def test_a_release_is_advised_only_after_the_step_that_allows_it():
    catalogue, shop = Catalogue(DEPLOYED, {2: Owner(1, BANK)}, {BANK: "bank"}, 4), part("shop", emits=[OUT])
    (renamed,) = check([shop], catalogue).findings
    expect(renamed.advice)
    (shared,) = check([DEPLOYED[0], shop], catalogue).findings
    assert "schema release" in renamed.advice and "schema release" not in shared.advice
    expect(f"{shared.text} {shared.advice}")
    unowned = check([DEPLOYED[0], shop], Catalogue(DEPLOYED)).findings
    assert [one.who for one in unowned if one.is_break] == ["service bank", "service shop"]


def test_tools_lose_no_field_of_an_earlier_form():
    noted = struct(2, N, NOTE)
    types = CatalogueTypes(Catalogue((part("bank", emits=[OUT_2], past=[OUT, noted]),)))
    messages = [(1, OUT(1)), (1, noted(2, "x")), (2, OUT_2("3"))]
    frames = [(2, version, msgspec.msgpack.encode(one)) for version, one in messages]
    assert [types.show(*one) for one in frames] == ["Out(n=1)", "Out(n=2, note='x')", "Out(n='3')"]
    table = MessageTypes([types.table_class(2)])
    assert [msgspec.structs.asdict(table.decode(*one)) for one in frames] == [
        {"n": None, "n_v1": 1, "note": None},
        {"n": None, "n_v1": 2, "note": "x"},
        {"n": "3", "n_v1": None, "note": None},
    ]


class PayV1(Struct, frozen=True):
    pass


@message(schema=11, version=2)
class Pay(Struct, frozen=True):
    pass


@upcast(Pay, from_version=1)
def from_first(_: PayV1) -> Pay:
    return Pay()


Paid, Refused, Get, Has, Unused = (struct(schema) for schema in range(12, 17))


def refusal():
    return next(Refused() for _ in range(1))


class Bank(StateMachine):
    @handles(Pay)
    def pay(self, _: Pay, ctx) -> None:
        ctx.emit(Paid())
        ctx.emit(refusal())

    @answers(Get)
    def get(self, _: Get, moment) -> Has:
        return Has()


def test_a_service_declares_its_inputs_and_the_outputs_of_its_functions():
    assert [(one.schema, one.version, one.uses) for one in service_part("bank", [Bank], [11]).entries] == [
        (11, 1, Use.HANDLES),
        (11, 2, Use.HANDLES | Use.FROM_CLIENTS),
        (12, 1, Use.EMITS),
        (13, 1, Use.MENTIONS),
        (14, 1, Use.ANSWERS),
        (15, 1, Use.REPLIES),
    ]
