"""Variables in the configuration of gateways and readers. The host's `sh` is the reference for their rules."""

import subprocess
import traceback
from itertools import product
from typing import Literal

import msgspec
import pytest
from sequencer._problems import problem_of
from sequencer._text._variables import Expansion, expand_variables
from sequencer.errors import ConfigError
from sequencer.gateway import Gateway
from sequencer.gateway.loader import load_gateway
from sequencer.reader import Reader
from sequencer.reading.process import load_reader
from support.expected import expect_error

VARIABLES = {"SET": "sword\\fish ${EMPTY}", "EMPTY": "", "NUMBER": "8080"}


class Settings(msgspec.Struct):
    word: str = ""
    ports: list[int] = []
    mode: Literal["fast"] = "fast"
    url: str = ""


class Checking:
    config_type = Settings

    def __init__(self, config):
        super().__init__(config)
        if config.url:
            raise ConfigError(f"{config.url} is no URL.", path="url")


class Door(Checking, Gateway): ...


class Mail(Checking, Reader): ...


@pytest.fixture
def load(tmp_path, monkeypatch):
    for name, value in VARIABLES.items():
        monkeypatch.setenv(name, value)

    def load(cls, text):
        (file := tmp_path / "config.toml").write_text(text)
        return (load_gateway if cls is Door else load_reader)(f"{__name__}:{cls.__name__}", file).config

    return load


both = pytest.mark.parametrize("cls", [Door, Mail])


def test_all_pairs_of_operators_give_what_a_shell_gives():
    heads = list(map("".join, product(("${SET", "${EMPTY", "${UNSET"), ("", ":"), "-+?")))
    words = ["", "{x}", "${SET}", "${UNSET}", *(f"a{head}b}}c" for head in heads)]
    texts = [f"<{head}{word}}}>" for head, word in product(heads, words)]
    script = "".join(f'(printf "%s\\n" "{text}") || echo refused\n' for text in texts)
    shell = subprocess.run(
        ["/bin/sh", "-uc", script], env=VARIABLES, capture_output=True, text=True, check=True
    )
    for text, expected in zip(texts, shell.stdout.splitlines(), strict=True):
        found = Expansion(text, VARIABLES)
        assert ("refused" if found.gaps else found.text) == expected, text


@both
def test_variables_fill_texts_and_numbers(load, cls):
    found = load(cls, 'word = "${UNSET:-${SET:?}}"\nports = ["${NUMBER}", "${UNSET-1}"]')
    assert found == Settings(VARIABLES["SET"], [8080, 1])


@both
@pytest.mark.parametrize(
    ("text", "code"),
    [
        ("${UNSET}", "variable_not_set"),
        ("postgresql://bank:${UNSET}@db/books", "variable_not_set"),
        ("${NUMBER}${UNSET}", "variable_not_set"),
        ("host:${NUMBER%0}", "invalid_variable"),
        ("a ${EMPTY:?not ${SET}}", "variable_not_set"),
        ("${SET:x}", "invalid_variable"),
        ("${#SET}", "invalid_variable"),
        pytest.param("${UNSET-" * 2000 + "}" * 2000, "invalid_variable", id="deep"),
    ],
)
def test_a_variable_is_not_taken_as_text_unless_it_is_escaped(load, cls, text, code):
    with pytest.raises(ConfigError, match=r"`\$\.word`") as raised:
        load(cls, f"word = '{text}'")
    assert problem_of(raised.value).code == code
    assert "sword" not in str(raised.value)
    assert load(cls, f"word = '{text.replace('${', '${$}{')}'").word == text


@both
@pytest.mark.parametrize("text", ["pa$$word $SET", "a${b", "${user.name}", "${{ x }}", "$", "\\"])
def test_released_texts_stay(load, cls, text):
    assert load(cls, f"word = '{text}${{NUMBER}}'").word == f"{text}8080"


def test_the_refusal_of_a_template_says_how_to_write_it(load):
    with expect_error(ConfigError):
        load(Door, "word = 'Dear ${customer}'")


def test_the_command_of_a_program_keeps_the_forms_of_shells():
    assert expand_variables("${SET%.py}", VARIABLES) == "${SET%.py}"


@both
@pytest.mark.parametrize("field", ["mode", "url"])
def test_an_error_names_a_variable_instead_of_its_value(load, cls, field):
    with pytest.raises(ConfigError, match=r"x\$\{SET\}") as raised:
        load(cls, field + " = 'x${SET}'")
    assert "sword" not in "".join(traceback.format_exception(raised.value))


@pytest.mark.parametrize("depth", [600, 50_000])
def test_deep_json_is_refused(depth):
    with expect_error(ConfigError):
        load_reader(f"{__name__}:Mail", '{"word":' + "[" * depth + "]" * depth + "}")


@both
@pytest.mark.parametrize("outer", [None, RuntimeError("No."), ConfigError("No.", path="word")])
def test_the_traceback_of_a_constructor_has_no_value(load, cls, outer, monkeypatch):
    def construct(_self, config):
        try:
            int(config.word)
        except ValueError as error:
            raise outer or error  # noqa: B904  # the context has the value

    monkeypatch.setattr(Checking, "__init__", construct)
    with pytest.raises(ConfigError) as raised:
        load(cls, "word = '${SET}'")
    assert "sword" not in "".join(traceback.format_exception(raised.value))
    assert isinstance(outer, ConfigError) or "int(config.word)" in str(raised.value)
    with pytest.raises(type(outer or ValueError())):
        load(cls, "word = 'plain'")
