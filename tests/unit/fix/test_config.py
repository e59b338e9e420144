"""A configuration is read as it was meant, or refused with its place. The files are real; no gateway runs."""

import re
import time
from datetime import UTC, datetime, timedelta
from functools import partial
from pathlib import Path

import pytest
from sequencer.errors import ConfigError
from sequencer.fix import FixConfig
from sequencer.fix._admission import Caller, objection
from sequencer.fix._dictionary import dropped, unpack
from sequencer.fix._setup import Setup
from sequencer.gateway.loader import read_config
from sequencer_operator.certificates import issue, new_authority
from support.expected import expect, expect_error

ROOT = Path(__file__).parents[3]
DICTIONARY = (ROOT / "tests/data/fix/orders.xml").read_text(encoding="utf-8")
FILE = """\
port = 9878
comp_id = "DESK"
{top}
[counterparties.first]
comp_id = "FIRST"
dictionary = "orders.xml"

[counterparties.acme]
comp_id = "ACME"
dictionary = "orders.xml"
{own}
"""
TLS = 'tls = {certificate = "server.crt", key = "server.key"}'


@pytest.fixture
def read(tmp_path):
    def read(own="", top="", *, text=FILE, files=None, encoding="utf-8"):
        for name, data in {"orders.xml": DICTIONARY.encode(), **(files or {})}.items():
            (tmp_path / name).write_bytes(data)
        path = tmp_path / "fix.toml"
        path.write_bytes(text.replace("{own}", own).replace("{top}", top).encode(encoding))
        return Setup(read_config(path, FixConfig), path, {}, {}, time.time_ns())

    return read


def certificate(age_days=1):
    now = datetime.now(UTC) - timedelta(age_days)
    pair = issue(new_authority(now, 30), ["desk.example"], now, 10)
    return {"server.crt": pair.chain.encode(), "server.key": pair.key.encode()}


@pytest.mark.parametrize(
    "own",
    [
        pytest.param('pasword = "hunter2"', id="unknown field"),
        pytest.param('password = ""', id="empty password"),
        pytest.param('certificate_name = ""', id="empty certificate_name"),
        pytest.param("password = 20260531", id="number as password"),
        pytest.param('version = "FIX44"', id="version"),
        pytest.param('allow = "10.0.0.1"', id="text as allow"),
        pytest.param('allow = ["acme.example"]', id="host in allow"),
        pytest.param('our_comp_id = "DESK "', id="space in CompID"),
        pytest.param('sub_id = "A "', id="space in SubID"),
        pytest.param("heartbeat_s_min = 9\nheartbeat_s_max = 8", id="heartbeats"),
        pytest.param('reset_at = "never"', id="reset without schedule"),
        pytest.param('reset_at = "weekly"\nschedule = {start = "08:00", end = "17:00"}', id="reset_at"),
        pytest.param("drop_copy_of = []", id="empty drop copy"),
        pytest.param('drop_copy_of = ["frist"]', id="drop copy of nobody"),
        pytest.param('drop_copy_of = ["acme"]', id="drop copy of itself"),
        pytest.param('drop_copy_of = ["first"]\ncancel_on_disconnect_s = 5', id="drop copy that cancels"),
        pytest.param("message_bytes_max = 100", id="small messages"),
        pytest.param("cancel_on_disconnect_s = 5", id="cancel without a command"),
        pytest.param("cancel_on_disconnect_s = 5\nheartbeat_s_max = 0", id="cancel without heartbeats"),
        pytest.param("cancel_on_disconnect_s = nan", id="NaN"),
        pytest.param("mapping = 2", id="mapping"),
        pytest.param('certificate_name = "acme.example"', id="certificate_name without CA"),
        pytest.param('password = "hunter2"\npassword_file = "orders.xml"', id="two passwords"),
        pytest.param('password_file = "hunter2"', id="no password_file"),
        pytest.param('password_file = "orders.xml"', id="long password_file"),
        pytest.param("schedule = {start = 08:00:00, end = 17:00:00}", id="TOML time"),
        pytest.param('schedule = {start = "08:00", end = "24:00"}', id="midnight"),
        pytest.param('schedule = {start = "8am", end = "5pm"}', id="8am"),
        pytest.param('schedule = {start = "sun 17:00", end = "17:00"}', id="one day"),
        pytest.param('schedule = {start = "08:00", end = "17:00", days = []}', id="no days"),
        pytest.param(
            'schedule = {start = "sun 8:00", end = "fri 8:00", days = ["mon"]}', id="days of a week"
        ),
        *(
            pytest.param(
                f'schedule = {{start = "08:00", end = "17:00", zone = "{zone}"}}', id=f"zone {zone!r}"
            )
            for zone in ("New York", "America", "../UTC", "")
        ),
    ],
)
def test_an_error_names_the_counterparty_and_quotes_no_password(read, own):
    with expect_error(ConfigError, numbers=True) as refusal:
        read(own)
    assert re.search(r"fix\.toml: .*counterparties\.acme\b", str(refusal.value))
    assert not re.search("hunter2|20260531", str(refusal.value))


@pytest.mark.parametrize(
    ("old", "new"),
    [
        pytest.param('"ACME"', '"FIRST"', id="same ids"),
        pytest.param("counterparties.acme", "counterparties.First", id="name in capitals"),
        pytest.param("counterparties.acme", 'counterparties."../acme"', id="path as name"),
        pytest.param("counterparties.acme", "counterparties.first", id="same table"),
        pytest.param('"orders.xml"', "[]", id="no dictionary"),
        pytest.param('"orders.xml"', '"fix.toml"', id="no XML"),
        pytest.param('"orders.xml"', '"."', id="directory"),
        pytest.param('"ACME"', "\u201cACME\u201d", id="typographic quotes"),
    ],
)
def test_other_mistakes(read, old, new):
    with expect_error(ConfigError, numbers=True):
        read(text=FILE.replace(old, new))


@pytest.mark.parametrize(
    ("old", "new", "lacks"),
    [
        pytest.param("NoPartyIDs", "NoParties", True, id="group"),
        pytest.param('name="ExecutionReport"', 'name="Report"', True, id="message"),
        pytest.param('<field name="PartyRole" required="N"/>', "", True, id="field of a group"),
        pytest.param(
            '<field name="PartySubID" req',
            '<field name="Text"/><field name="PartySubID" req',
            True,
            id="first field of a group",
        ),
        pytest.param('name="Priority" type="INT"', 'name="Priority" type="DATA"', True, id="type"),
        pytest.param('<field name="OrigClOrdID" required="Y"/>', "", False, id="required field"),
        pytest.param('number="5001"', 'number="5002"', False, id="tag"),
        pytest.param(
            "<fields>",
            '<fields><!-- ü --><field number="5009" name="New" type="INT"/>',
            False,
            id="new field",
        ),
    ],
)
def test_what_a_changed_dictionary_lacks(read, old, new, lacks):
    assert old in DICTIONARY
    head = '<?xml version="1.0" encoding="ISO-8859-1"?>'
    files = {"orders.xml": (head + DICTIONARY.replace(old, new)).encode("latin-1")}
    found = dropped(read().parties["acme"].dictionary.data, read(files=files).parties["acme"].dictionary.data)
    assert bool(found) == lacks
    if lacks:
        expect(found)


def test_files_of_windows_have_the_same_terms(read):
    plain = read().parties["acme"]
    saved = read(text=FILE.replace("\n", "\r\n"), encoding="utf-8-sig").parties["acme"]
    assert (saved.counterparty, saved.dictionary) == (plain.counterparty, plain.dictionary)
    # Otherwise a checkout with other line ends would log everybody out.
    for encoding in ("utf-8", "utf-8-sig", "utf-16"):
        files = {"orders.xml": DICTIONARY.replace("\n", "\r\n").encode(encoding)}
        assert read(files=files).parties["acme"].dictionary == plain.dictionary
    read(files={"orders.xml": f'<?xml version="1.0" encoding="UTF-16"?>{DICTIONARY}'.encode("utf-16")})


@pytest.mark.parametrize("saved", ["pä ss", "pä ss\n", "\ufeffpä ss \r\n\r\n"])
def test_a_password_file_as_editors_save_it_admits_both_encodings_and_nothing_else(read, saved):
    party = read('password_file = "secret"', files={"secret": saved.encode()}).parties["acme"]
    sent = ("pä ss".encode(), "pä ss".encode("latin-1"), b"p? ss", b"")
    assert [not objection(party, Caller("::1", None, "", one)) for one in sent] == [True, True, False, False]


@pytest.mark.parametrize(
    "saved",
    [pytest.param(b" \n", id="blank"), pytest.param("pä".encode("latin-1"), id="Latin-1")],
)
def test_an_unusable_password_file_admits_nobody(read, saved):
    with expect_error(ConfigError, numbers=True):
        read('password_file = "secret"', files={"secret": saved})


@pytest.mark.parametrize(
    ("allow", "address", "is_allowed"),
    [
        ('["10.1.2.3/8"]', "10.9.9.9", True),
        ('["10.0.0.0/8"]', "::ffff:10.0.0.1", True),
        ('["fe80::/10"]', "fe80::1%eth0", True),
        ('["10.0.0.0/8", "::1"]', "11.0.0.1", False),
        ("[]", "127.0.0.1", False),
    ],
)
def test_allow(read, allow, address, is_allowed):
    party = read(f"allow = {allow}").parties["acme"]
    assert (not objection(party, Caller(address, None, "", b""))) == is_allowed


def test_an_unusable_certificate_is_refused(read):
    assert read(top=TLS, files=certificate()).certificate_end_s == pytest.approx(
        time.time() + 9 * 86_400, abs=600
    )
    for files in (
        certificate(age_days=11),
        certificate() | {"server.key": certificate()["server.key"]},
        certificate() | {"server.crt": b"\x30\x82"},
    ):
        with pytest.raises(ConfigError) as raised:
            read(top=TLS, files=files)
        # The words of OpenSSL depend on its version.
        expect(re.sub(r" \(\[.*\)", "", str(raised.value)))


def test_beyond_loopback_a_counterparty_needs_an_address_or_a_login_with_tls(read):
    read = partial(read, text=FILE.replace('"FIRST"', '"FIRST"\nallow = ["192.0.2.1"]'))
    public = 'host = "0.0.0.0"\n'
    read()
    read('allow = ["0.0.0.0/0", "::/0"]', public)
    read('password = "x"', public + TLS, files=certificate())
    for own, top in (("", ""), ('password = "x"', ""), ("", TLS), ('username = "x"', TLS)):
        with pytest.raises(ConfigError) as raised:
            read(own, public + top, files=certificate())
        assert raised.value.path == "counterparties.acme"


def test_the_examples_of_the_guide_are_valid(read):
    guide = (ROOT / "docs/guides/fix-operate.md").read_text(encoding="utf-8")
    schedule, access = re.findall(r"```toml\n(.*?)```", guide, re.DOTALL)
    files = certificate() | {"FIX44.xml": DICTIONARY.encode(), "acme.password": b"x"}
    files["clients.crt"] = files["server.crt"]
    setup = read(text=f'port = 1\ncomp_id = "DESK"\n{access}{schedule}', files=files)
    assert setup.parties["acme"].config.schedule.zone == "America/New_York"


@pytest.mark.parametrize(
    ("first", "second"), [("", "sub_id"), ("sub_id", "our_sub_id"), ("sub_id", "sub_id")]
)
def test_no_logon_can_belong_to_two_sessions(read, first, second):
    text = FILE.replace('"FIRST"', '"ACME"\n' + (first and f'{first} = "A"'))
    with expect_error(ConfigError):
        read(f'{second} = "A"', text=text)


@pytest.mark.parametrize(
    ("doctype", "tag"),
    [
        ("<!DOCTYPE fix>", "5001"),
        ('<!DOCTYPE fix\n SYSTEM "gone.dtd">', "5001"),
        ('<!DOCTYPE fix [<!ENTITY t "5001">]>', "&t;"),
    ],
)
def test_a_dictionary_may_have_a_doctype(read, doctype, tag):
    text = '<?xml version="1.0"?>' + DICTIONARY.replace("5001", tag).replace("<fix>", doctype + "<fix>")
    packed = read(files={"orders.xml": text.encode()}).parties["acme"].dictionary
    assert unpack(packed.data).find_tag("Priority") == 5001


def test_a_doctype_reads_no_other_file(read, tmp_path):
    text = DICTIONARY.replace("<fix>", f'<!DOCTYPE fix [<!ENTITY e SYSTEM "{tmp_path}/more.xml">]><fix>&e;')
    with expect_error(ConfigError):
        read(files={"orders.xml": text.encode(), "more.xml": b"<header/>"})
