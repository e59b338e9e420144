"""`sequencer dev` writes the files of a cluster, and `sequencer stat` finds the counters of its nodes.

Input: options and handwritten files; no node runs.
"""

import json
import socket
import subprocess
import sys
from pathlib import Path
from uuid import UUID

import pytest
from sequencer._problems import problem_of
from sequencer.cli.app import run
from sequencer.cli.exits import ExitCode
from sequencer.errors import ConfigError, FailedError
from sequencer.local import LocalCluster, LocalNode
from sequencer.local.cluster import config_path, data_path, write_cluster
from sequencer.local.examples import default_module, find_example
from sequencer.local.processes import describe_end
from sequencer.local.setup import ClusterSettings, free_ports, plan, prepare
from sequencer.node.config import Durability, Idle
from sequencer.node.config_file import config_to_toml, parse_config
from support.expected import expect, expect_error
from support.fakes.node import CLUSTER, DATA, encode_counters

PORTS = [7400, 7401, 7402, 7403, 7404, 7405]
IDENTITIES = [UUID(data) for data in DATA]


def lay_out(directory: Path, settings: ClusterSettings) -> None:
    """Write the same files as `sequencer dev`, without formatting a log."""
    configs = plan(settings, cluster=UUID(CLUSTER), data=IDENTITIES, ports=PORTS)
    for config in configs:
        config_path(directory, config.node).write_text(config_to_toml(config), encoding="utf-8")
    nodes = tuple(LocalNode(id=config.node, address=config.listen, admin=config.admin) for config in configs)
    write_cluster(directory, LocalCluster(cluster=CLUSTER, insecure=True, nodes=nodes))


def test_the_plan_is_one_cluster() -> None:
    configs = plan(
        ClusterSettings(durability=Durability.MEMORY), cluster=UUID(CLUSTER), data=IDENTITIES, ports=PORTS
    )
    assert [config.node for config in configs] == [1, 2, 3]
    assert [config.listen for config in configs] == ["127.0.0.1:7400", "127.0.0.1:7402", "127.0.0.1:7404"]
    assert [config.admin for config in configs] == ["127.0.0.1:7401", "127.0.0.1:7403", "127.0.0.1:7405"]
    for config in configs:
        assert parse_config(config_to_toml(config)) == config
        assert config.founders == configs[0].founders
        assert config.durability is Durability.MEMORY
        assert config.idle is Idle.WAIT


def test_a_cluster_that_is_there_goes_on(tmp_path: Path) -> None:
    lay_out(tmp_path, ClusterSettings())
    cluster = prepare(tmp_path, ClusterSettings(nodes=3, durability=Durability.FSYNC))
    assert cluster.cluster == CLUSTER
    assert [node.admin for node in cluster.nodes] == ["127.0.0.1:7401", "127.0.0.1:7403", "127.0.0.1:7405"]


@pytest.mark.parametrize(
    ("settings", "option"),
    [
        (ClusterSettings(nodes=5), "--nodes"),
        (ClusterSettings(durability=Durability.MEMORY), "--durability"),
        (ClusterSettings(base_port=9000), "--base-port"),
    ],
)
def test_what_it_cannot_change_is_refused(settings: ClusterSettings, option: str, tmp_path: Path) -> None:
    lay_out(tmp_path, ClusterSettings())
    with pytest.raises(ConfigError) as caught:
        prepare(tmp_path, settings)
    assert caught.value.path == option
    assert "--dir" in str(caught.value)


def test_the_idle_strategy_may_change(tmp_path: Path) -> None:
    lay_out(tmp_path, ClusterSettings())
    prepare(tmp_path, ClusterSettings(idle=Idle.YIELD))
    for node in (1, 2, 3):
        config = parse_config(config_path(tmp_path, node).read_text(encoding="utf-8"))
        assert config.idle is Idle.YIELD


def test_free_ports_are_free_and_different() -> None:
    ports = free_ports(6)
    assert len(set(ports)) == 6
    for port in ports:
        with socket.socket() as probe:
            probe.bind(("127.0.0.1", port))


def test_a_free_port_goes_to_nobody_else_before_its_server_listens() -> None:
    mine = set(free_ports(60))
    program = "from sequencer.local.setup import free_ports; print(*free_ports(900))"
    theirs = set(map(int, subprocess.check_output([sys.executable, "-c", program]).split()))
    for _ in range(2000):
        with socket.socket() as other:
            other.bind(("127.0.0.1", 0))
            theirs.add(other.getsockname()[1])
    assert not mine & theirs


def test_ends_are_described() -> None:
    assert describe_end(-9) == "SIGKILL"
    expect(describe_end(1), numbers=True)


def test_stat_shows_all_nodes_of_a_cluster(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    lay_out(tmp_path, ClusterSettings())
    for node in (1, 2):
        data_path(tmp_path, node).mkdir()
        (data_path(tmp_path, node) / "counters").write_bytes(
            encode_counters({"turns": 7 * node}, pid=2**22 + 1)
        )
    assert run(["stat", str(tmp_path), "-o", "json"]) == ExitCode.OK
    found = json.loads(capsys.readouterr().out)
    assert [one["counters"] for one in found] == [{"turns": 7}, {"turns": 14}]
    assert [one["is_running"] for one in found] == [False, False]
    assert run(["stat", str(tmp_path)]) == ExitCode.OK
    lines = capsys.readouterr().out.splitlines()
    assert lines[0].startswith("node-1: ") and str(2**22 + 1) in lines[0]
    expect(lines[0])
    assert lines[-1].split() == ["turns", "7", "14"]


def test_stat_shows_one_node(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (tmp_path / "counters").write_bytes(encode_counters({"turns": 7}))
    assert run(["stat", str(tmp_path), "-o", "json"]) == ExitCode.OK
    assert json.loads(capsys.readouterr().out)[0]["counters"] == {"turns": 7}


@pytest.mark.parametrize("has_cluster", [False, True])
def test_stat_says_what_it_needs(
    has_cluster: bool, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    if has_cluster:
        lay_out(tmp_path, ClusterSettings())
    assert run(["stat", str(tmp_path)]) == ExitCode.FAILED
    assert str(tmp_path) in capsys.readouterr().err


def test_an_example_is_found_in_a_checkout(tmp_path: Path) -> None:
    with expect_error(FailedError) as raised:
        find_example("exchange", below=tmp_path / "examples")
    assert problem_of(raised.value).code == "example_unavailable"
    package = tmp_path / "examples" / "exchange" / "exchange"
    package.mkdir(parents=True)
    (package / "run.py").touch()
    assert find_example("exchange", below=tmp_path / "examples") == package.parent
    assert default_module(package.parent) == "run"
    (package / "serve.py").touch()
    assert default_module(package.parent) == "serve"
    with pytest.raises(FailedError) as raised:
        find_example("other", below=tmp_path / "examples")
    assert (problem_of(raised.value).code, problem_of(raised.value).facts) == (
        "example_unavailable",
        {"example": "other"},
    )
    assert "exchange" in str(raised.value)
    # By default, the examples of this repository are found.
    assert default_module(find_example("exchange")) == "serve"


@pytest.mark.parametrize(
    "options", [("--nodes", "3"), ("--no-restart",), ("--durability", "memory")], ids=" ".join
)
def test_an_example_lays_out_its_own_cluster(
    options: tuple[str, ...], capsys: pytest.CaptureFixture[str]
) -> None:
    assert run(["dev", "--example", "exchange", *options, "-o", "json"]) == ExitCode.USAGE
    expect(json.loads(capsys.readouterr().err.splitlines()[0])["problem"]["text"])


@pytest.mark.parametrize("module", ["nothing", "../run", "ws.load"])
def test_an_example_has_the_modules_that_it_has(module: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["dev", "--example", f"exchange:{module}"]) == ExitCode.FAILED
    expect(capsys.readouterr().err)
