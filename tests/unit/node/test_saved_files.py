"""Mistakes in a node's files and addresses, also invisible and huge ones, are refused with a sentence."""

import pytest
from sequencer._project import read_types
from sequencer.admin._connection import read_secret
from sequencer.admin.endpoint import AdminClient, read_token
from sequencer.errors import ConfigError, FailedError
from sequencer.node.access import parse_rules
from sequencer.node.config_file import parse_config, read_config
from support.fakes.node import CLUSTER, DATA

CONFIG = f'cluster = "{CLUSTER}"\nnode = 1\ndata = "{DATA[0]}"\ndirectory = "d"\nlisten = "127.0.0.1:0"\n'


@pytest.mark.parametrize("parse", [parse_config, parse_rules])
@pytest.mark.parametrize(
    ("text", "why"),
    [
        ("a = 1\nnode =\u00a01", r"line 2, column 7.*U\+00A0 \(no-break space\)"),
        ("a = \u201cb\u201d", "left double quotation mark"),
        ("a = ", "end of document"),
        ("a = " + "[" * 5000 + "]" * 5000, "nested more than 100 levels"),
        ("a." * 200 + "a = 1", "nested more than 100 levels"),
    ],
    ids=["space", "quotes", "end", "arrays", "keys"],
)
def test_toml_is_refused_with_its_cause(parse, text, why):
    with pytest.raises(ConfigError, match=why):
        parse(text)


@pytest.mark.parametrize(
    ("line", "why"),
    [
        ('durability = "FSYNC"', 'Write one of "fsync", "memory"'),
        (
            'credentials = [{name = "a", role = "Peer"}]',
            r'credentials\[0\].role: .* Write one of .*"peer"',
        ),
    ],
)
def test_a_wrong_choice_lists_the_right_ones(line, why):
    with pytest.raises(ConfigError, match=why):
        parse_config(CONFIG + line)


@pytest.mark.parametrize(("content", "why"), [(b"\r\n", "it is empty"), (b"one\ntwo\n", "in one line")])
def test_a_token_that_no_header_can_carry_is_refused(tmp_path, content, why):
    (tmp_path / "token").write_bytes(content)
    with pytest.raises(FailedError, match=why):
        read_token(tmp_path / "token")


@pytest.mark.parametrize("read", [read_config, read_token, read_secret])
def test_a_huge_file_is_refused(tmp_path, read):
    with (tmp_path / "huge").open("wb") as file:
        file.truncate(17 << 20)
    with pytest.raises((ConfigError, FailedError), match="more than 16 MiB"):
        read(tmp_path / "huge")


@pytest.mark.parametrize(
    "address", ["127.0.0.1:99999", "m:X", "[/x]", "a" * 64, "\udcff", "a b:1", "ftp://a"]
)
def test_a_wrong_admin_address_is_refused(address):
    with pytest.raises(FailedError, match="not the address of an admin endpoint"):
        AdminClient(address)


def test_a_project_file_that_is_nested_too_deeply_is_refused(tmp_path, monkeypatch):
    (tmp_path / "pyproject.toml").write_text("a = " + "[" * 5000 + "]" * 5000, encoding="utf-8")
    monkeypatch.chdir(tmp_path)
    with pytest.raises(ConfigError, match="nested more than 100 levels"):
        read_types()
