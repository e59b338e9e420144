"""Describes the JSON of requests, answers and events as forms, which the catalogue keeps and `plan` compares."""

from msgspec import Struct
from msgspec.structs import replace

from sequencer.catalogue.forms import Field, Form, Record, Shape, describe, with_shapes
from sequencer.http_gateway.values import Version


def request_form(version: Version) -> Form:
    """Return what callers may write. A parameter of the path is named by its place, and no class has unknown fields."""
    form = describe(version.fields.given)
    places = {name: f"{{{number}}}" for number, name in enumerate(version.in_path.values(), 1)}
    records = {}
    for name, record in form.records.items():
        names = places if name == form.name else {}
        fields = (
            replace(
                one,
                name=names.get(one.name, one.name),
                may_be_absent=one.is_optional,
                attribute=one.name if one.name in names else "",
            )
            for one in record.fields
        )
        records[name] = replace(record, fields=tuple(fields), is_closed=True)
    return Form(form.name, records)


def answer_form(message: type[Struct], *, integers_as_text: bool) -> Form:
    """Return what callers may read. They know no defaults and no limits, and a tag is a field to them."""

    def written(shape: Shape) -> Shape:
        if shape.kind == "decimal" or (shape.kind == "int" and integers_as_text):
            return Shape("custom", name=f"{shape.kind} as text")
        return replace(shape, limits={})

    def read(record: Record) -> Record:
        fields = [
            replace(one, attribute="") if one.may_be_absent else Field(one.name, one.shape)
            for one in record.fields
        ]
        if record.tag_field is not None and not record.is_array:
            fields.append(Field(record.tag_field, Shape("literal", values=(record.tag,))))
        return replace(record, fields=tuple(fields), is_closed=False)

    form = with_shapes(describe(message), written)
    records = form.records | ({form.name: Record(form.root.fields)} if form.root.is_array else {})
    return Form(form.name, {name: read(one) for name, one in records.items()})
