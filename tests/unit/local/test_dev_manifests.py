"""`sequencer manifests --dev` and `sequencer token` fit each other, and no settings of production."""

import asyncio
import stat
import subprocess
import sys

import pytest
import yaml
from sequencer._project import require_project
from sequencer.errors import ConfigError
from sequencer.http_gateway.refusals import Refusal
from sequencer.http_gateway.settings import read_settings
from sequencer.http_gateway.tokens import Tokens
from sequencer.local import write_project
from support.http.site import Issuer, write_shop


def sequencer(*words):
    command = [sys.executable, "-m", "sequencer.cli", *words]
    return subprocess.run(command, capture_output=True, text=True, check=False)


def caller_of(token, variables):
    (entry,) = require_project().http
    return asyncio.run(Tokens(read_settings(entry, variables).tokens, trusts_names=False).caller_of(token))


def test_only_a_gateway_without_an_issuer_trusts_the_tokens_of_its_developer(tmp_path, monkeypatch):
    write_project(tmp_path / "ledger")
    monkeypatch.chdir(tmp_path / "ledger")
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "another"))
    foreign = sequencer("token", "ann").stdout.strip()
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "own"))
    cluster, service, gateway = yaml.safe_load_all(
        sequencer("manifests", "--dev", "--image", "ledger:1").stdout
    )
    assert cluster["metadata"]["name"] == gateway["spec"]["clusterRef"] == "dev"
    assert {one["spec"]["resources"]["cpu"] for one in (cluster, service, gateway)} == {"150m"}
    variables = {one["name"]: one["value"] for one in gateway["spec"]["env"]}
    token = sequencer("token", "bob:staff,audit").stdout.strip()
    assert caller_of(token, variables)[:2] == ("bob", ("staff", "audit"))
    (key,) = (tmp_path / "own/sequencer").iterdir()
    assert stat.S_IMODE(key.stat().st_mode) == 0o600
    for other in (foreign, "bob"):
        with pytest.raises(Refusal):
            caller_of(other, variables)

    monkeypatch.chdir(write_shop(tmp_path / "production", Issuer()))
    with pytest.raises(Refusal):
        caller_of(token, {})
    with pytest.raises(ConfigError, match="without --dev"):
        caller_of(token, variables)
    refusal = sequencer("manifests", "--dev", "--image", "shop:1")
    assert (refusal.stdout, "Leave out --dev" in refusal.stderr) == ("", True)


def test_a_cluster_with_a_backup_is_not_for_development(tmp_path, monkeypatch):
    write_project(tmp_path / "ledger")
    monkeypatch.chdir(tmp_path / "ledger")
    with (tmp_path / "ledger/pyproject.toml").open("a") as file:
        file.write('[tool.sequencer.cluster]\nbackup.stores = ["s3://books"]\n')
    refusal = sequencer("manifests", "--dev", "--image", "ledger:1")
    assert (refusal.stdout, "has a backup" in refusal.stderr) == ("", True)
