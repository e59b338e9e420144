"""The session layer's dictionary agrees with the FIX Orchestra files, and QuickFIX/J's dictionaries load.

Both come from Maven, and are only read here. One file of ours serves three versions of FIX, so it must allow all that
any of them allows, and require only what all of them require.
"""

from functools import cache
from pathlib import Path
from xml.etree import ElementTree

import pytest
import sequencer.fix
from sequencer.fix._dictionary import pack, unpack
from support.fix import jars
from support.fix.cases import DATA

REPOSITORIES = ("FixRepository42", "FixRepository44", "OrchestraFIXLatest")
NAMES = {"": "http://fixprotocol.io/2020/orchestra/repository"}
OURS = ElementTree.parse(Path(sequencer.fix.__file__).with_name("session.xml")).getroot()  # noqa: S314
OUR_TAGS = {it.get("name"): int(it.get("number")) for it in OURS.iterfind("fields/field")}
UNCHECKED = "3", "5", "A", "j"
"""The gateway checks these messages against no dictionary, so they need not list every field."""


@cache
def repository(name):
    return ElementTree.parse(jars.orchestra(name)).getroot()  # noqa: S314


def our_members(element):
    """Return whether each tag is required."""
    return {
        OUR_TAGS[it.get("name")]: it.get("required") == "Y" for it in element.iter() if it.get("required")
    }


def their_members(root, element, is_required=True):
    members = {}
    for child in element:
        kind, is_needed = child.tag.partition("}")[2], is_required and child.get("presence") == "required"
        if kind in ("fieldRef", "numInGroup"):
            members[int(child.get("id"))] = is_needed
        elif kind in ("componentRef", "groupRef"):
            found = root.find(f"{kind[:-3]}s/{kind[:-3]}[@id='{child.get('id')}']", NAMES)
            members |= their_members(root, found, is_needed)
    return members


def test_each_field_has_the_name_and_type_of_the_latest_version_that_has_it():
    known = {}
    for root in map(repository, REPOSITORIES):
        types = {it.get("name"): it.get("type") for it in root.iterfind("codeSets/codeSet", NAMES)}
        for field in root.iterfind("fields/field", NAMES):
            known[field.get("id")] = (
                field.get("name"),
                types.get(field.get("type"), field.get("type")).upper(),
            )
    ours = {it.get("number"): (it.get("name"), it.get("type")) for it in OURS.iterfind("fields/field")}
    assert len(ours) > 50 and ours == {tag: known[tag] for tag in ours}


@pytest.mark.parametrize("code", [it.get("msgtype") for it in OURS.iterfind("messages/message")])
def test_each_message_has_the_fields_of_all_versions(code):
    message = OURS.find(f"messages/message[@msgtype='{code}']")
    ours = our_members(OURS.find("header")) | our_members(message) | our_members(OURS.find("trailer"))
    versions = []
    for root in map(repository, REPOSITORIES):
        theirs = root.find(f"messages/message[@msgType='{code}']", NAMES)
        assert theirs.get("name") == message.get("name")
        versions.append(their_members(root, theirs.find("structure", NAMES)))
    allowed = {tag for members in versions for tag in members}
    assert ours.keys() <= allowed and (code in UNCHECKED or ours.keys() == allowed)
    assert {tag for tag in ours if ours[tag]} == {
        tag for tag in allowed if all(it.get(tag) for it in versions)
    }


def test_each_data_field_of_the_session_layer_is_known_as_such():
    """An unknown one would be cut at its first SOH, and the Logon refused."""
    for root in map(repository, REPOSITORIES):
        data = {int(it.get("id")) for it in root.iterfind("fields/field[@type='data']", NAMES)}
        for code in "012345A":
            members = their_members(root, root.find(f"messages/message[@msgType='{code}']/structure", NAMES))
            assert members.keys() & data <= set(OUR_TAGS.values())


def test_the_session_cases_show_each_reject_reason_that_applies():
    codes = repository(REPOSITORIES[-1]).iterfind("codeSets/codeSet[@id='373']/code", NAMES)
    unused = {
        int(it.get("value"))
        for it in codes
        if f" 373={it.get('value')}\n" not in DATA.read_text(encoding="utf-8")
    }
    # docs/reference/fix-session.md says why. 99 is "other".
    assert unused == {3, 7, 8, 12, 17, 99}


@pytest.mark.parametrize(
    "names",
    [
        "FIX42",
        "FIX44",
        "FIX44.modified",
        *(f"FIXT11 FIX50{end}" for end in ("", "SP1", "SP1.modified", "SP2", "SP2.modified")),
    ],
)
def test_the_dictionaries_of_quickfix_load_and_fit_into_the_log(names):
    dictionary = unpack(pack(map(jars.dictionary, names.split())).data)
    assert dictionary.find_message("D")[0] == "D" and dictionary.find_tag("ClOrdID") == 11
