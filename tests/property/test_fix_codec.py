"""The FIX codec as Python sees it: each type of value in both directions, and errors in place of panics.

The dictionary is tests/data/fix/orders.xml. Received messages are framed by `support.fix.wire`, which shares no code
with the product.
"""

import contextlib
import decimal
import enum
from datetime import UTC, date, datetime, timedelta, timezone
from decimal import Decimal
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st
from sequencer.fix import FixMessage
from sequencer.fix._dictionary import pack, unpack
from support.expected import expect_error
from support.fix.wire import frame

FILE = Path(__file__).parents[1] / "data/fix/orders.xml"
DICTIONARY = unpack(pack([FILE]).data)
HEADER = "35=D|34=1|49=A|56=B|52=20240229-12:00:00|"
ENVELOPE = ("MsgType", "MsgSeqNum", "SenderCompID", "TargetCompID", "SendingTime")

TEXTS = st.binary(min_size=1, max_size=8).map(lambda data: data.replace(b"\x01", b"=").decode("latin-1"))
DECIMALS = st.builds(
    lambda sign, digits, places: Decimal((sign, digits, -places)),
    st.integers(0, 1),
    st.lists(st.integers(0, 9), min_size=1, max_size=40),
    st.integers(0, 40),
)
PARTIES = st.fixed_dictionaries(
    {},
    optional={
        "NoPartySubIDs": st.lists(st.fixed_dictionaries({"PartySubID": TEXTS}), min_size=1, max_size=2),
        "PartyRole": st.sampled_from([1, 11]),
    },
).flatmap(lambda party: TEXTS.map(lambda name: party | {"PartyID": name}))
ORDERS = st.fixed_dictionaries(
    {"ClOrdID": TEXTS, "Side": st.sampled_from("12")},
    optional={
        "Price": DECIMALS,
        "Priority": st.integers(-(2**63) + 1, 2**63 - 1),
        "LocateReqd": st.booleans(),
        "TradeDate": st.dates(),
        "TransactTime": st.datetimes().map(
            lambda it: it.replace(microsecond=it.microsecond // 1000 * 1000, tzinfo=UTC, fold=0)
        ),
        "EncodedText": st.binary(min_size=1, max_size=8).map(lambda data: data + b"\x0110=000\x01"),
        "NoPartyIDs": st.lists(PARTIES, min_size=1, max_size=3),
        "TargetSubID": TEXTS,
        "Signature": st.binary(min_size=1, max_size=4),
    },
)


def encoded(fields, dictionary=DICTIONARY):
    return dictionary.encode("NewOrderSingle", fields)[1].decode("latin-1").replace("\x01", "|")


def decoded(body, dictionary=DICTIONARY, **options):
    """Decode a body, which may be bytes that contain `|`."""
    body = body if isinstance(body, bytes) else body.replace("|", "\x01").encode("latin-1")
    rest = HEADER.replace("|", "\x01").encode() + body
    start = b"8=FIX.4.4\x019=%d\x01%s" % (len(rest), rest)
    message = dictionary.decode(start + b"10=%03d\x01" % (sum(start) % 256), **options)
    for name in ENVELOPE:
        del message[name]
    return message


@given(ORDERS.flatmap(lambda order: st.permutations(list(order.items()))).map(dict))
def test_any_order_survives_in_any_order_of_its_fields(order):
    with decimal.localcontext(prec=3):
        body = DICTIONARY.encode("D", order)[1]
        found = decoded(body)
    assert {name: value for name, value in found.items() if not name.endswith(("Len", "Length"))} == order
    assert all(type(found[name]) is type(value) for name, value in order.items())
    if "Price" in order:
        assert found["Price"].as_tuple() == order["Price"].as_tuple()
    # A received message has its length fields, and can be sent on as it is.
    assert DICTIONARY.encode("D", found)[1] == body


@pytest.mark.parametrize(
    ("text", "name", "value"),
    [
        ("44=0.10", "Price", Decimal("0.10")),
        ("44=-.5", "Price", Decimal("-0.5")),
        ("44=007.", "Price", Decimal(7)),
        ("5001=-007", "Priority", -7),
        ("114=N", "LocateReqd", False),
        ("75=20240229", "TradeDate", date(2024, 2, 29)),
        ("60=20240229-01:02:03", "TransactTime", datetime(2024, 2, 29, 1, 2, 3, tzinfo=UTC)),
        ("60=20240229-01:02:03.123456789", "TransactTime", datetime(2024, 2, 29, 1, 2, 3, 123456, UTC)),
        ("60=20161231-23:59:60", "TransactTime", datetime(2016, 12, 31, 23, 59, 59, 999999, UTC)),
        ("70000=08:00:00", "OpenTime", "08:00:00"),
        ("18=6 G", "ExecInst", "6 G"),
        ("58=Zürich", "Text", "Zürich"),
        ("354=3|355=a|b", "EncodedText", b"a\x01b"),
        ("453=0", "NoPartyIDs", []),
        ("453=1|448=p", "NoPartyIDs", [FixMessage("NoPartyIDs", PartyID="p")]),
    ],
)
def test_a_received_value(text, name, value):
    found = DICTIONARY.decode(frame("FIX.4.4", f"{HEADER}11=a|54=1|{text}|"))
    assert (found.type, repr(found[name])) == ("NewOrderSingle", repr(value))


class Side(enum.StrEnum):
    BUY = "1"


class Role(enum.IntEnum):
    TRADER = 11


@pytest.mark.parametrize(
    ("fields", "text"),
    [
        ({"Price": Decimal("1E+3"), "OrderQty": Decimal("1E-8")}, "44=1000|38=0.00000001|"),
        ({"Price": 2**70, "Side": Side.BUY, "Priority": Role.TRADER}, f"44={2**70}|54=1|5001=11|"),
        ({"Text": None, "ClOrdID": "", "NoPartyIDs": [], "EncodedText": b"", "EncodedTextLen": 0}, ""),
        ({"Price": 0, "LocateReqd": False}, "44=0|114=N|"),
        ({"Text": "a\x0154=2 €\ud800"}, "58=a?54=2 ????|"),
        ({"TradeDate": date(1, 2, 3)}, "75=00010203|"),
        (
            {"TransactTime": datetime(2024, 3, 1, 0, 30, 0, 999_999, timezone(timedelta(hours=1)))},
            "60=20240229-23:30:00.999|",
        ),
        ({"Text": "t", "TargetSubID": "s", 9999: "x"}, "57=s|58=t|9999=x|"),
        ({"EncodedTextLen": 99, "EncodedText": b"ab"}, "354=2|355=ab|"),
        ({354: 99, 355: b"ab"}, "354=2|355=ab|"),
    ],
)
def test_a_sent_value(fields, text):
    assert encoded(fields) == text


@pytest.mark.parametrize(
    "fields",
    [
        pytest.param({"Price": 0.1}, id="float"),
        pytest.param({"Price": Decimal("NaN")}, id="NaN"),
        pytest.param({"Price": Decimal("-Infinity")}, id="infinity"),
        pytest.param({"TransactTime": datetime(2024, 1, 1)}, id="naive time"),  # noqa: DTZ001
        pytest.param({"Prize": 1}, id="unknown name"),
        pytest.param({0: 1}, id="tag zero"),
        pytest.param({"MsgSeqNum": 1}, id="header"),
        pytest.param({"NoPartyIDs": 1}, id="group of one number"),
        pytest.param({"NoPartyIDs": ["p"]}, id="group of texts"),
        pytest.param({"NoPartyIDs": [{"PartyRole": 1}]}, id="no first field"),
        pytest.param({"NoPartyIDs": [{"PartyID": "p", "Text": "t"}]}, id="foreign field"),
    ],
)
def test_a_value_that_cannot_be_sent(fields):
    with expect_error(ValueError, numbers=True):
        encoded(fields)


def test_unknown_fields_are_refused_or_passed_on():
    with expect_error(ValueError, numbers=True):
        decoded("11=a|54=1|9999=x|")
    found = decoded("11=a|9999=x|41=b|108=no|54=1|", ignores_unknown=True)
    assert found == {"ClOrdID": "a", 9999: "x", "OrigClOrdID": "b", "Side": "1"}


@pytest.mark.parametrize(
    ("text", "outside", "entries"),
    [
        ("453=1|448=p|9999=x|", "x", ["x"]),
        ("453=1|448=p|9999=x|58=t|", "x", ["x"]),
        ("453=1|448=p|802=1|523=s|9999=x|9998=y|", "x", ["x"]),
        ("453=1|448=p|9999=x|452=1|", None, ["x"]),
        ("453=2|448=p|9999=x|448=q|", None, ["x", None]),
        ("9999=own|453=1|448=p|9999=x|", "own", ["x"]),
        ("453=1|448=p|9999=x|58=t|9999=own|", "own", ["x"]),
    ],
)
def test_an_unknown_field_at_the_end_of_a_group_is_also_seen_outside_of_it(text, outside, entries):
    found = decoded(f"11=a|54=1|{text}", ignores_unknown=True)
    assert (found.get(9999), [one.get(9999) for one in found["NoPartyIDs"]]) == (outside, entries)


KEYS = st.sampled_from(
    ["Price", "Text", "NoPartyIDs", "PartyID", "NoPartySubIDs", "EncodedText", 453, 354, -1, 2**40, None]
)
VALUES = st.recursive(
    st.none() | st.integers() | st.floats() | TEXTS | st.binary(max_size=3) | st.dates() | DECIMALS,
    lambda inner: st.lists(inner | st.dictionaries(KEYS, inner, max_size=3), max_size=2),
    max_leaves=5,
)


@given(st.dictionaries(KEYS, VALUES, max_size=3))
def test_any_values_are_encoded_or_refused(fields):
    with contextlib.suppress(ValueError):
        assert encoded(fields)[-1:] in ("", "|")


TAGS = st.sampled_from(
    [18, 44, 58, 60, 75, 108, 114, 354, 355, 448, 452, 453, 523, 627, 802, 5001, 9999, 70000]
)
WORDS = st.sampled_from(
    ["", "0", "1", "2", "-", ".", "Y", "9" * 19, "00000101", "99991231", "99991231-23:59:60.9", "é"]
)


@given(st.lists(st.tuples(TAGS, WORDS), max_size=4), st.booleans())
def test_any_fields_are_decoded_or_refused(fields, ignores_unknown):
    with contextlib.suppress(ValueError):
        text = "".join(f"{tag}={value}|" for tag, value in fields)
        assert decoded(f"11=a|54=1|{text}", ignores_unknown=ignores_unknown)["ClOrdID"] == "a"


def own(tmp_path, text, encoding="utf-8"):
    (tmp_path / "own.xml").write_text(text, encoding=encoding)
    return unpack(pack([FILE, tmp_path / "own.xml"]).data)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "latin-1"])
def test_a_later_file_adds_to_messages_and_replaces_fields(tmp_path, encoding):
    dictionary = own(
        tmp_path,
        """<fix><!-- Zürich --><messages><message name="NewOrderSingle" msgtype="D">
        <field name="BlobSize" required="Y"/><field name="Blob" required="Y"/></message></messages><fields>
        <field number="6000" name="BlobSize" type="INT"/><field number="6001" name="Blob" type="DATA"/>
        <field number="54" name="Side" type="CHAR"><value enum="5"/></field></fields></fix>""",
        encoding,
    )
    text = "11=a|54=5|6000=2|6001=x||"
    found = decoded(text, dictionary)
    assert (found["Blob"], encoded(found, dictionary)) == (b"x\x01", text)
    with expect_error(ValueError, numbers=True):
        decoded(text.replace("54=5", "54=1"), dictionary)


@pytest.mark.parametrize(
    "third_line",
    [
        pytest.param("<fields></field>", id="no XML"),
        pytest.param("<message/>", id="element"),
        pytest.param('<fields><field name="A" type="INT"/></fields>', id="no number"),
        pytest.param('<fields><field number="0" name="A" type="INT"/></fields>', id="number zero"),
        pytest.param('<header><field name="A"/></header>', id="no field"),
        pytest.param('<header><component name="A"/></header>', id="no component"),
        pytest.param('<header><value name="A"/></header>', id="value"),
        pytest.param(
            '<components><component name="Details"><component name="Details"/></component></components>',
            id="cycle",
        ),
    ],
)
def test_a_fault_of_a_dictionary_has_its_file_and_line(tmp_path, third_line):
    with expect_error(ValueError, numbers=True) as raised:
        own(tmp_path, f"<fix>\n\n{third_line}\n</fix>")
    raised.match("^own.xml, line 3: ")
