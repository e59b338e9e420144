"""No module of the package builds or splits the body of a frame by hand, or has its own copy of a reserved value.

`sequencer._records._bodies` decodes bodies with the native module, so that `sequencer-wire` is the only place that
knows their layouts. The check reads the source, and so sees only the usual ways of slicing, packing and masking.
"""

import ast
import re
from pathlib import Path

import pytest

PACKAGE = Path(__file__).parents[2] / "node/python/sequencer"
OWN_FORMATS = {
    "connectors/kafka/_marks.py": {"payload[len(_MARK):]"},
    "gateway/_decoding.py": {"found[PAYLOAD][len(prefix):]"},
    "gateway/_evidence.py": {"payload[len(MAGIC):]"},
    "gateway/_requests.py": {"payload[len(_MAGIC):]"},
    "gateway/_role.py": {"payload[len(_RELAY_MAGIC):]", "payload[len(_SIGN_MAGIC):]"},
}
"""Expressions that read the payload of a message, which is opaque to the log and has no layout in `sequencer-wire`."""

_BODY = re.compile(r"(.*\.)?(payload|body)|.*\[PAYLOAD\]")
_UNPACKERS = {"from_bytes", "unpack", "unpack_from", "iter_unpack"}
_HIGH_BIT = {"1 << 63", "1 << 31", "2 ** 63", "2 ** 31"}
_RESERVED = {"2 ** 64 - 2", "1 << 63"}


def find_by_hand(source: str) -> set[str]:
    """Return the expressions that slice, pack or unpack a body, or that spell a reserved value."""
    found = set()
    for node in ast.walk(ast.parse(source)):
        match node:
            case ast.Subscript(value=value, slice=ast.Slice(lower=lower, upper=upper)) if is_body(value):
                # A prefix of a named length is how a long payload is shortened for people.
                if lower is not None or not isinstance(upper, ast.Name):
                    found.add(ast.unparse(node))
            case ast.Call(func=ast.Attribute(attr=name), args=args) if name in _UNPACKERS:
                if any(map(is_body, args)):
                    found.add(ast.unparse(node))
            case ast.Assign(targets=[target], value=value) if is_body(target) and ".pack(" in ast.unparse(
                value
            ):
                found.add(ast.unparse(node))
            case ast.Call(args=[ast.Attribute(value=ast.Name(id="FrameKind")), body, *_]) if (
                ".pack(" in ast.unparse(body)
            ):
                found.add(ast.unparse(body))
            case ast.BinOp(op=ast.BitOr() | ast.BitAnd(), left=left, right=right):
                if {ast.unparse(left), ast.unparse(right)} & _HIGH_BIT:
                    found.add(ast.unparse(node))
            case ast.BinOp() if ast.unparse(node) in _RESERVED:
                found.add(ast.unparse(node))
    return found


def is_body(node: ast.expr) -> bool:
    return _BODY.fullmatch(ast.unparse(node)) is not None


def test_only_the_native_module_knows_the_layouts() -> None:
    sources = {
        path.relative_to(PACKAGE).as_posix(): path.read_text("utf-8") for path in PACKAGE.rglob("*.py")
    }
    found = {name: by_hand for name, source in sources.items() if (by_hand := find_by_hand(source))}
    assert found == OWN_FORMATS, "decode bodies with a function of sequencer._records._bodies"


@pytest.mark.parametrize(
    "source",
    [
        "frame.payload[32:].decode()",
        "frame.payload[payload_at : payload_at + 8]",
        "int.from_bytes(one[PAYLOAD][:8], 'little')",
        "int.from_bytes(frame.payload, 'little')",
        "_REPORT.unpack(body)",
        "struct.unpack_from('<II', payload)",
        "body = struct.pack('<II', service, 0) + request",
        "self._append(FrameKind.PROMOTE, struct.pack('<QQ', number, 0))",
        "replica | 1 << 31",
        "_DELETED = 1 << 63",
        "ABANDON = 2**64 - 2",
    ],
)
def test_the_check_finds(source: str) -> None:
    assert find_by_hand(source)
