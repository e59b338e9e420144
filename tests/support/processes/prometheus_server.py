"""Runs Prometheus and its rule tests."""

import json
import shutil
import subprocess
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Mapping, Sequence
from http import HTTPStatus
from pathlib import Path
from typing import Any, Self

import pytest
import yaml
from sequencer.local.setup import free_ports
from support.processes.debian_programs import unpack
from support.processes.dev_cluster import WAIT_S, wait_for

from e2e.cluster import ClusterError

Scrape = dict[str, Any]


def find_program(name: str) -> str:
    """Return the path of `prometheus` or `promtool`; fail the calling test if it cannot be downloaded."""
    found = shutil.which(name)
    if found is not None:
        return found
    try:
        return str(unpack("prometheus") / "usr" / "bin" / name)
    except ClusterError as error:
        pytest.fail(str(error))


def scrape(address: str, labels: Mapping[str, str], *, honor_labels: bool = False) -> Scrape:
    """Return the configuration that reads one process, with the labels that a PodMonitor would add."""
    return {
        "job_name": address,
        "honor_labels": honor_labels,
        "static_configs": [{"targets": [address], "labels": dict(labels)}],
    }


class Prometheus:
    """A Prometheus server that reads its targets every second.

    Args:
        rules: Files with rules.
    """

    def __init__(self, directory: Path, scrapes: Sequence[Scrape], rules: Sequence[Path]) -> None:
        (port,) = free_ports(1)
        self._address = f"127.0.0.1:{port}"
        self._log = directory / "prometheus.log"
        config = directory / "prometheus.yml"
        settings = {
            "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
            "rule_files": [str(path) for path in rules],
            "scrape_configs": list(scrapes),
        }
        config.write_text(yaml.safe_dump(settings), encoding="utf-8")
        command = [
            find_program("prometheus"),
            f"--config.file={config}",
            f"--storage.tsdb.path={directory / 'prometheus'}",
            f"--web.listen-address={self._address}",
        ]
        with self._log.open("wb") as log:
            self._process = subprocess.Popen(command, stdout=log, stderr=log)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._process.kill()
        self._process.wait(WAIT_S)

    def query(self, expression: str) -> list[dict[str, Any]]:
        """Return the current result of an expression, one entry for each series."""
        found = self._get("query", {"query": expression})["result"]
        assert isinstance(found, list), f"{expression} returns no series"
        return found

    def rules(self) -> list[dict[str, Any]]:
        """Return all rules with their states."""
        return [rule for group in self._get("rules", {})["groups"] for rule in group["rules"]]

    def wait_for_values(self, expression: str) -> list[dict[str, Any]]:
        """Wait until an expression returns at least one number."""

        def look() -> list[dict[str, Any]] | None:
            assert self._process.poll() is None, self._log.read_text(encoding="utf-8")
            try:
                found = self.query(expression)
            except ConnectionError:
                return None
            return found if any(one["value"][1] != "NaN" for one in found) else None

        return wait_for(look, f"an answer to {expression}")

    def _get(self, path: str, parameters: Mapping[str, str]) -> Any:  # any JSON value
        url = f"http://{self._address}/api/v1/{path}?{urllib.parse.urlencode(parameters)}"
        try:
            with urllib.request.urlopen(url, timeout=WAIT_S) as answer:
                return json.load(answer)["data"]
        except urllib.error.HTTPError as error:
            with error:
                if error.code == HTTPStatus.SERVICE_UNAVAILABLE:
                    raise ConnectionError("Prometheus is starting") from error
                raise AssertionError(f"{parameters}: {error.read().decode()}") from error
        except urllib.error.URLError as error:
            raise ConnectionError(str(error)) from error
