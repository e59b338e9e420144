"""The conversion of plain values, compared with that of `typer` for each kind of parameter of both programs."""

import pytest
import typer
from sequencer.cli.app import make_app
from sequencer.cli.kubectl.plugin import make_app as make_plugin
from sequencer.cli.plain_values import convert_plain_values

NUMBERS = [
    "0",
    "1",
    "007",
    "-1",
    "+1",
    " 1",
    "1\n",
    "1_0",
    "1.0",
    "0.1",
    ".5",
    "1e3",
    "inf",
    "nan",
    "70000",
    "9" * 19,
    "٣",
]
TEXTS = ["", "-", ".", "a//b/", "missing", "é", "\udcff", "true", "JSON", "30s", __file__]


def parameters(command):
    yield from command.params
    for inner in getattr(command, "commands", {}).values():
        yield from parameters(inner)


def kind_of(parameter):
    info = parameter.type_descriptor.parameter_info
    rules = (info.min, info.max, info.parser, info.exists, info.file_okay, info.dir_okay)
    return parameter.name, repr(parameter.type_descriptor.annotation), repr(parameter.default), rules


def outcome(parameter, value):
    try:
        return repr(parameter.get_runtime_param().coerce(value, param=parameter, ctx=None))
    except typer.BadParameter as error:
        return f"refused: {error.message}"


@pytest.mark.parametrize("make", [make_app, make_plugin])
def test_each_value_is_converted_or_refused_as_typer_does(make):
    original, changed = (typer.main.get_command(make()) for _ in range(2))
    convert_plain_values(changed)
    pairs = zip(parameters(original), parameters(changed), strict=True)
    kinds = {kind_of(one): (one, other) for one, other in pairs}
    assert len(kinds) > 100
    for one, other in kinds.values():
        choices = [getattr(choice, "value", choice) for choice in one.type_descriptor.choices or ()]
        words = [*NUMBERS, *TEXTS, *choices]
        lists = [(), *((word,) for word in words), *((words[-1], word) for word in words)]
        for value in [None, one.default, *(lists if one.multiple or one.nargs != 1 else words)]:
            assert outcome(other, value) == outcome(one, value), (one.name, value)
