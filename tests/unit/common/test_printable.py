"""Text of users stays text in sentences, errors, tables and other views, and JSON keeps its value."""

import json
import logging
import unicodedata

import pytest
from hypothesis import given
from hypothesis import strategies as st
from rich.text import Text
from sequencer._text._printable import printable
from sequencer.cli.output import make_table, print_json, print_note, print_table, print_text
from sequencer.node.logs import LineFormatter

CONTROLS = "x\x1b]0;title\x07\x9b2J\u202e\r\nSecond line"
SHOWN = r"x\u001b]0;title\u0007\u009b2J\u202e\r\nSecond line"


@given(st.text(st.characters(max_codepoint=0x2100)))
def test_escaped_text_is_one_line_and_escaped_json_keeps_its_value(text):
    shown = printable(text)
    assert len(f"{shown}.".splitlines()) == 1
    assert "Cc" not in map(unicodedata.category, shown)
    assert json.loads(printable(json.dumps(text, ensure_ascii=False))) == text


def test_other_text_stays_as_it_is():
    text = "5\xa0€ für Zoë, 東京, 👩\u200d💻, C:\\new"
    assert printable(text) == text


def test_each_argument_is_one_line(capsys):
    print_text(CONTROLS, "next")
    assert capsys.readouterr().out == f"{SHOWN}\nnext\n"


def test_a_log_record_with_a_traceback_is_escaped_on_a_terminal():
    error = ValueError(CONTROLS)
    record = logging.makeLogRecord(
        {"msg": CONTROLS, "levelname": "ERROR", "name": "a", "exc_info": (ValueError, error, None)}
    )
    first, *others = LineFormatter({}, is_terminal=True).format(record).split("\n")
    assert first.endswith(f'message="{SHOWN}"')
    assert others[-1] == "  Second line"
    assert all(line.isprintable() for line in others)


def test_a_note_indents_its_further_lines(capsys):
    print_note(CONTROLS)
    assert capsys.readouterr().err == SHOWN.replace(r"\n", "\n  ") + "\n"


def test_json_has_no_control_characters(capsys):
    print_json([CONTROLS])
    out = capsys.readouterr().out
    assert json.loads(out) == [CONTROLS]
    assert out[:-1].isprintable()


@pytest.mark.parametrize("name", ["pay[/eu]", "old [eu] copy", ":smile:", "a\\[b]", CONTROLS])
def test_a_table_shows_names_as_they_are(name, capsys):
    print_table(make_table([name], [[name]]))
    assert capsys.readouterr().out.splitlines() == 2 * [SHOWN if name == CONTROLS else name]


def test_any_view_is_escaped_on_a_terminal_and_keeps_its_style(capsys, monkeypatch):
    monkeypatch.setenv("TTY_COMPATIBLE", "1")
    monkeypatch.setenv("TERM", "xterm")
    print_table(Text("x\x1b[2J", style="bold"))
    assert capsys.readouterr().out == "\x1b[1mx\\u001b[2J\x1b[0m\n"
