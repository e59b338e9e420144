"""Declarations of a mapping: which methods are found, and that each wrong declaration fails at its import."""

import copy
import pickle

import msgspec
import pytest
from sequencer.fix import Counterparty, FixGateway, FixMessage, Mapping, Refuse, receives, sends
from sequencer.fix._mapping import Translator
from sequencer.gateway import Note, Notice
from sequencer.state_machine import MisuseError, message
from support.expected import expect_error

ACME = Counterparty(name="acme")


@message(schema=3811)
class Ask(msgspec.Struct, frozen=True):
    text: str


@message(schema=3812)
class Answer(msgspec.Struct, frozen=True):
    account: str


@message(schema=3811, version=2)
class NewerAsk(msgspec.Struct, frozen=True):
    text: str = ""


class First(Mapping):
    commands = (Ask,)

    @receives("NewOrderSingle")
    @receives("G")
    def ask(self, message, counterparty):
        return Ask(message["Text"])

    @sends(Answer, to="account")
    def answer(self, answer, counterparty):
        return FixMessage("News")


def derive(base, **members):
    return type("Wrong", (base,), members)


def gateway(*mappings):
    return derive(FixGateway, mappings=mappings)


def method(mark):
    return mark(lambda *_: None)


def test_a_message_is_found_by_name_or_code():
    translator = Translator(First)
    assert translator.receive(FixMessage("NewOrderSingle", Text="a"), ACME) == Ask("a")
    assert translator.receive(FixMessage("Replace", MsgType="G", Text="b"), ACME) == Ask("b")
    for refused, reason, text in (
        (FixMessage("Quote"), 3, "Quote"),
        (FixMessage("NewOrderSingle"), 5, "Text"),
    ):
        with pytest.raises(Refuse, match=text) as found:
            translator.receive(refused, ACME)
        assert found.value.reason == reason


def test_a_key_error_of_the_mapping_is_no_missing_field():
    with pytest.raises(KeyError):
        Translator(derive(First, ask=lambda *_: {}["Text"])).receive(FixMessage("NewOrderSingle"), ACME)


def test_an_override_inherits_the_marks_unless_it_has_its_own():
    class Second(First):
        version = 2

        def answer(self, answer, counterparty):
            return None

        @receives("F")
        def ask(self, message, counterparty):
            return None

        @staticmethod
        @receives("H")
        def static(message, counterparty):
            return None

        @classmethod
        @receives("q")
        def of_class(cls, message, counterparty):
            return None

    translator = Translator(Second)
    ((sender,),) = translator.senders.values()
    assert (sender.to, sender.method(Answer("a"), ACME)) == ("account", None)
    assert set(translator.receivers) == {"F", "H", "q"}
    assert gateway(First, Second).messages == (Note, Notice, Ask, Answer)


async def waits(self, message, counterparty):
    pass


def yields(self, answer, counterparty):
    yield FixMessage("News")


@pytest.mark.parametrize(
    "declare",
    [
        pytest.param(lambda: receives(waits), id="no name"),
        pytest.param(lambda: receives("Logon"), id="Logon"),
        pytest.param(lambda: receives("j"), id="business reject"),
        pytest.param(lambda: sends(Answer, to="owner"), id="unknown field"),
        pytest.param(lambda: sends(Answer, to="account", by="comp_id"), id="wrong by"),
        pytest.param(lambda: sends(Counterparty, to="name"), id="sends no message"),
        pytest.param(lambda: gateway(First()), id="instance"),
        pytest.param(lambda: derive(FixGateway, mappings=First), id="mappings no tuple"),
        pytest.param(lambda: gateway(derive(First, commands=Ask)), id="commands no tuple"),
        pytest.param(lambda: gateway(derive(First, commands=(Counterparty,))), id="command no message"),
        pytest.param(lambda: gateway(derive(First, version="2")), id="version"),
        pytest.param(lambda: gateway(First, derive(First)), id="same version"),
        pytest.param(
            lambda: gateway(First, derive(First, version=2, commands=(NewerAsk,))), id="same schema"
        ),
        pytest.param(lambda: gateway(derive(First, other=method(receives("G")))), id="two receivers"),
        pytest.param(lambda: gateway(derive(First, ask=waits)), id="async"),
        pytest.param(lambda: gateway(derive(First, answer=yields)), id="generator"),
        pytest.param(lambda: gateway(derive(First, ask=lambda _, __: None)), id="receiver arguments"),
        pytest.param(
            lambda: gateway(derive(First, on_disconnect=lambda _: None)), id="on_disconnect arguments"
        ),
        pytest.param(lambda: gateway()(), id="no mapping"),
    ],
)
def test_a_wrong_declaration_is_explained(declare):
    with expect_error(MisuseError):
        declare()


@pytest.mark.parametrize("reason", ["2", -1, 1 << 64, None])
def test_a_reason_must_be_a_number_that_can_be_sent(reason):
    with pytest.raises(ValueError, match="BusinessRejectReason"):
        Refuse("No.", reason=reason)


def test_copies_of_a_message_keep_its_type():
    order = FixMessage("D", Side="1")
    for twin in (order.copy(), order | {}, copy.deepcopy(order), pickle.loads(pickle.dumps(order))):  # noqa: S301
        assert (twin.type, twin) == ("D", order)
    assert order | {"Side": "2", 5001: "x"} == FixMessage("D", Side="2") | {5001: "x"}
    assert order == FixMessage("D", Side="1") != FixMessage("F", Side="1")
