"""Text files as saved by editors and on Windows: accepted encodings, and rejected ones with advice.

Input: files in several encodings, written by the tests. Checked: the result of every reader of text files.
"""

import codecs
from pathlib import Path

import msgspec
import pytest
from sequencer._cluster_file import read_local_cluster
from sequencer._text._text_files import EncodingError, decode_text, read_text_file
from sequencer.admin.endpoint import read_token
from sequencer.cli.connection import ConnectionOptions
from sequencer.errors import ConfigError, FailedError
from sequencer.gateway.loader import read_config as read_gateway_config
from sequencer.node import read_config
from sequencer.node.config_file import read_admin_token
from support.expected import expect, expect_error
from support.fakes.node import CLUSTER, DATA

CONFIG = f"""cluster = "{CLUSTER}"
node = 1
data = "{DATA[0]}"
directory = "Zürich"
listen = "127.0.0.1:7400"
insecure = true
"""
CLUSTER_FILE = f'{{"cluster": "{CLUSTER}", "insecure": true, "nodes": []}}'
TOKEN = 32 * "t"
NOTEPAD = "utf-8-sig"


class GatewayConfig(msgspec.Struct):
    title: str


@pytest.mark.parametrize("encoding", ["utf-8", NOTEPAD])
@pytest.mark.parametrize("line_end", ["\n", "\r\n", "\r"])
def test_a_byte_order_mark_and_any_line_ends_are_read(tmp_path: Path, encoding: str, line_end: str) -> None:
    file = tmp_path / "node.toml"
    file.write_bytes(CONFIG.replace("\n", line_end).encode(encoding))
    assert read_text_file(file) == CONFIG
    assert read_config(file).directory == str(tmp_path / "Zürich")


@pytest.mark.parametrize("encoding", ["utf-16", "utf-16-le", "utf-16-be", "utf-32", "cp1252"])
def test_other_encodings_are_refused_with_the_place(tmp_path: Path, encoding: str) -> None:
    file = tmp_path / "node.toml"
    file.write_bytes(CONFIG.encode(encoding))
    with expect_error(ConfigError, numbers=True):
        read_config(file)


def test_the_place_counts_characters() -> None:
    with expect_error(EncodingError, numbers=True):
        decode_text("é\r\néé".encode() + b"\xff")


def test_every_file_for_people_may_have_a_mark(tmp_path: Path) -> None:
    cluster = tmp_path / "cluster.json"
    cluster.write_text(CLUSTER_FILE, encoding=NOTEPAD)
    assert read_local_cluster(tmp_path).cluster == CLUSTER
    gateway = tmp_path / "gateway.toml"
    gateway.write_text('title = "Börse"\r\n', encoding=NOTEPAD)
    assert read_gateway_config(gateway, GatewayConfig) == GatewayConfig("Börse")
    token = tmp_path / "token"
    token.write_text(f"{TOKEN}\r\n", encoding=NOTEPAD)
    assert read_token(token) == TOKEN
    node = tmp_path / "node.toml"
    node.write_text(f'{CONFIG}admin_token_file = "token"\n', encoding="utf-8")
    assert read_admin_token(read_config(node)) == TOKEN


def test_every_file_for_people_is_refused_as_utf_16(tmp_path: Path) -> None:
    (tmp_path / "cluster.json").write_text(CLUSTER_FILE, encoding="utf-16")
    with expect_error(ConfigError, numbers=True):
        read_local_cluster(tmp_path)
    with expect_error(ConfigError, numbers=True):
        read_gateway_config(tmp_path / "cluster.json", GatewayConfig)
    with expect_error(FailedError, numbers=True):
        read_token(tmp_path / "cluster.json")


def test_a_mark_stays_part_of_a_secret_and_is_named(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    def read_secret(path: Path) -> bytes | None:
        return ConnectionOptions(node=["node:7401"], identity="desk", secret_file=path).connection().secret

    secret = tmp_path / "secret"
    secret.write_bytes(codecs.BOM_UTF8 + b"0123456789abcdef\r\n")
    # Nodes that read the same file also treat the mark as part of the secret.
    assert read_secret(secret) == codecs.BOM_UTF8 + b"0123456789abcdef"
    expect(capsys.readouterr().err)
    secret.write_bytes(b"0123456789abcdef\n")
    read_secret(secret)
    assert capsys.readouterr().err == ""
