"""Mistakes in a node's files and addresses, also invisible and huge ones, are refused with a sentence."""

import pytest
from sequencer._problems import problem_of
from sequencer._project import read_types
from sequencer.admin._connection import read_secret
from sequencer.admin.endpoint import AdminClient, read_token
from sequencer.errors import ConfigError, FailedError
from sequencer.node.access import parse_rules
from sequencer.node.config_file import parse_config, read_config
from support.expected import expect_error
from support.fakes.node import CLUSTER, DATA

CONFIG = f'cluster = "{CLUSTER}"\nnode = 1\ndata = "{DATA[0]}"\ndirectory = "d"\nlisten = "127.0.0.1:0"\n'


@pytest.mark.parametrize("parse", [parse_config, parse_rules])
@pytest.mark.parametrize(
    "text",
    [
        pytest.param("a = 1\nnode =\u00a01", id="space"),
        pytest.param("a = \u201cb\u201d", id="quotes"),
        pytest.param("a = ", id="end"),
        pytest.param("a = " + "[" * 5000 + "]" * 5000, id="arrays"),
        pytest.param("a." * 200 + "a = 1", id="keys"),
    ],
)
def test_toml_is_refused_with_its_cause(parse, text):
    with expect_error(ConfigError, numbers=True):
        parse(text)


@pytest.mark.parametrize(
    "line",
    [
        pytest.param('durability = "FSYNC"', id="durability"),
        pytest.param('credentials = [{name = "a", role = "Peer"}]', id="role"),
    ],
)
def test_a_wrong_choice_lists_the_right_ones(line):
    with expect_error(ConfigError, numbers=True):
        parse_config(CONFIG + line)


@pytest.mark.parametrize(
    "content", [pytest.param(b"\r\n", id="empty"), pytest.param(b"one\ntwo\n", id="two lines")]
)
def test_a_token_that_no_header_can_carry_is_refused(tmp_path, content):
    (tmp_path / "token").write_bytes(content)
    with expect_error(FailedError):
        read_token(tmp_path / "token")


@pytest.mark.parametrize("read", [read_config, read_token, read_secret])
def test_a_huge_file_is_refused(tmp_path, read):
    with (tmp_path / "huge").open("wb") as file:
        file.truncate(17 << 20)
    with expect_error((ConfigError, FailedError), numbers=True):
        read(tmp_path / "huge")


@pytest.mark.parametrize(
    "address", ["127.0.0.1:99999", "m:X", "[/x]", "a" * 64, "\udcff", "a b:1", "ftp://a"]
)
def test_a_wrong_admin_address_is_refused(address):
    with pytest.raises(FailedError) as raised:
        AdminClient(address)
    assert problem_of(raised.value).code == "invalid_address"


def test_a_project_file_that_is_nested_too_deeply_is_refused(tmp_path, monkeypatch):
    (tmp_path / "pyproject.toml").write_text("a = " + "[" * 5000 + "]" * 5000, encoding="utf-8")
    monkeypatch.chdir(tmp_path)
    with expect_error(ConfigError, numbers=True):
        read_types()
