"""Configuration files of gateways, as people write them."""

import msgspec
import pytest
from exchange.ws.config import WsConfig, token_hash
from sequencer.errors import ConfigError
from sequencer.gateway.loader import read_config
from support.expected import expect_error

HASH = token_hash("word")


def read(tmp_path, text, config_type=WsConfig):
    (tmp_path / "east.toml").write_text(text)
    return read_config(tmp_path / "east.toml", config_type)


def test_the_hash_of_a_token_may_be_in_capitals(tmp_path):
    assert read(tmp_path, f"port = 1\n[tokens]\n{HASH.upper()} = 2").tokens == {HASH: 2}


@pytest.mark.parametrize(
    "text",
    [
        pytest.param("port = 1\n[tokens]\nword = 2", id="token for hash"),
        pytest.param(f"port = 1\n[tokens]\n{HASH} = 2\n{HASH.upper()} = 3", id="same token"),
        pytest.param("port = " + 5000 * "[" + 5000 * "]", id="deep"),
    ],
)
def test_a_file_that_cannot_work_is_refused(tmp_path, text):
    with expect_error(ConfigError, numbers=True):
        read(tmp_path, text)


def test_a_number_that_python_does_not_convert_is_refused(tmp_path):
    with pytest.raises(ConfigError, match="digits"):
        read(tmp_path, "port = " + 5000 * "9")


def test_a_setting_that_the_class_would_ignore_is_refused(tmp_path):
    class Limits(msgspec.Struct):
        daily: int = 0

    class Config(msgspec.Struct):
        limits: Limits

    assert read(tmp_path, "[limits]\ndaily = 5", Config) == Config(Limits(5))
    with expect_error(ConfigError):
        read(tmp_path, "[limits]\ndayly = 5", Config)
