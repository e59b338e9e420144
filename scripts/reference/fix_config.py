"""The configuration of a FIX gateway, from the fields of its structs and their docstrings."""

import msgspec
from msgspec import inspect as shape
from sequencer.fix import CounterpartyConfig, FixConfig, Schedule, TlsConfig

from reference.markdown import code, page, prose, table
from reference.source import find, members

_INTRODUCTION = """\
`sequencer gateway MODULE:CLASS --config FILE` reads one TOML file. Unknown fields are refused, and relative paths start
at the directory of the file. [Operate a FIX gateway](../guides/fix-operate.md) explains their use."""
_TABLES: dict[str, type[msgspec.Struct]] = {
    "Fields": FixConfig,
    "`[tls]`": TlsConfig,
    "`[counterparties.NAME]`": CounterpartyConfig,
    "`[counterparties.NAME.schedule]`": Schedule,
}


def pages() -> dict[str, str]:
    """Render the page about the configuration."""
    parts = [_INTRODUCTION]
    for title, struct in _TABLES.items():
        (owner,) = find("sequencer.fix", struct.__name__)
        texts = {one.name: prose(" ".join(one.text.split())) for one in members(owner)}
        rows = [
            (code(one.name), _type(shape.type_info(one.type)), _default(one), texts[one.name])
            for one in msgspec.structs.fields(struct)
        ]
        parts += [f"## {title}", owner.text, table(("field", "type", "default", "meaning"), rows)]
    return {"fix-config.md": page("Configuration of a FIX gateway", "sequencer.fix.FixConfig", *parts)}


def _type(kind: shape.Type) -> str:
    match kind:
        case shape.UnionType(types=kinds):
            return " or ".join(_type(one) for one in kinds if not isinstance(one, shape.NoneType))
        case shape.LiteralType(values=values):
            return code(*map(str, values))
        case shape.IntType() | shape.FloatType():
            word = "integer" if isinstance(kind, shape.IntType) else "number"
            return word if kind.ge is None else f"{word}, {kind.ge:,.0f} to {kind.le:,.0f}"
        case shape.VarTupleType(item_type=item):
            return f"list of {_type(item)}"
        case _:
            words = {shape.StrType: "text", shape.BoolType: "true or false"}
            return {**words, shape.DictType: "table", shape.StructType: "table"}[type(kind)]


def _default(field: msgspec.structs.FieldInfo) -> str:
    if field.required:
        return "needed"
    if field.default in (None, "", msgspec.NODEFAULT):
        return "none"
    return code(msgspec.json.encode(field.default).decode().replace(",", ", "))
