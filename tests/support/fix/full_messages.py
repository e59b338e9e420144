"""Makes a message of each application type in one of QuickFIX/J's dictionaries, with every field that it may have."""

from collections.abc import Iterator
from xml.etree import ElementTree

from support.fix import jars

ENTRIES = 2
_DATA = "a|10=0|b"
_SAMPLES = {
    "CHAR": "x",
    "BOOLEAN": "Y",
    "UTCTIMESTAMP": "20240229-23:59:59.999",
    "UTCTIMEONLY": "23:59:59",
    "TZTIMEONLY": "23:59:59+05:30",
    "TZTIMESTAMP": "20240229-23:59:59Z",
    "MONTHYEAR": "202402w4",
    "CURRENCY": "EUR",
    "COUNTRY": "DE",
    "LENGTH": str(len(_DATA)),
    **dict.fromkeys(("DATA", "XMLDATA"), _DATA),
    **dict.fromkeys(("INT", "SEQNUM", "DAYOFMONTH", "NUMINGROUP"), "7"),
    **dict.fromkeys(("LOCALMKTDATE", "UTCDATE", "UTCDATEONLY"), "20240229"),
    **dict.fromkeys(("FLOAT", "QTY", "PRICE", "PRICEOFFSET", "AMT", "PERCENTAGE"), "12.5"),
}


def full_messages(version: str) -> list[str]:
    """Return the fields of each message, for `Peer.send`."""
    root = ElementTree.parse(jars.dictionaries(version)[-1]).getroot()  # noqa: S314
    fields = {it.get("name"): it for it in root.iterfind("fields/field")}
    components = {it.get("name"): it for it in root.iterfind("components/component")}

    def members(parent: ElementTree.Element) -> Iterator[ElementTree.Element]:
        for child in parent:
            yield from members(components[child.get("name")]) if child.tag == "component" else [child]

    def fill(parent: ElementTree.Element) -> str:
        text = ""
        for name, member in {it.get("name"): it for it in members(parent)}.items():
            field = fields[name]
            values = [it.get("enum") for it in field] or [_SAMPLES.get(field.get("type"), "some text")]
            is_length = field.get("type") == "INT" and name.endswith(("Len", "Length"))
            value = ENTRIES if member.tag == "group" else _SAMPLES["LENGTH"] if is_length else values[-1]
            text += f"{field.get('number')}={value}|" + (
                fill(member) * ENTRIES if member.tag == "group" else ""
            )
        return text

    messages = root.iterfind("messages/message[@msgcat='app']")
    return [f"35={it.get('msgtype')}|{fill(it)}" for it in messages if it.get("msgtype") != "j"]
