"""The provider `kind` and the builds with Docker, on hosts without an engine.

A script stands in for `docker`, `kind` and `kubectl`. It keeps the states of containers, and gives a container that
starts the lowest free address, as Docker does. `docs/internals/e2e.md` says how to run the real programs.
"""

import json
import os
import sys
import tarfile

import pytest
from release.build import write_manifest
from release.files import IMAGES, image_file, install, read_version
from release.push import push
from support.release_files import write_chart

from e2e.cluster import ClusterError, kind, requirements
from e2e.cluster.cache import REPOSITORY
from e2e.images import build_all
from e2e.images.build import build_released
from e2e.images.variants import write_variant
from e2e.own_docker import __main__ as soak_kind

PROGRAM = """
import json, os, sys
from pathlib import Path
file = Path(os.environ["ENGINE"])
engine, words = json.loads(file.read_text()), sys.argv[1:]
engine["calls"].append(words)
containers = engine["containers"]
def start(name):
    taken = {one["address"] for one in containers.values()}
    address = next(f"172.18.0.{n}" for n in range(2, 99) if f"172.18.0.{n}" not in taken)
    containers[name] = {"state": "running", "address": address}
match words:
    case ["info", *_]: print(json.dumps(engine["info"]))
    case ["get", "clusters"]: print(*engine["clusters"])
    case ["get", "nodes", *_]: print(*containers)
    case ["create", "cluster", *_]:
        engine["clusters"].append("c")
        for name in ("worker3", "control-plane", "worker", "worker2"): start(f"c-{name}")
    case [_, "get", "nodes", *_]: print(" Ready " * sum(one["state"] == "running" for one in containers.values()))
    case ["inspect", _, template, name]: print(containers[name]["state" if "State" in template else "address"])
    case ["pause", name]: containers[name]["state"] = "paused"
    case ["kill", name]: containers[name] = {"state": "exited", "address": ""}
    case ["start", name] if containers[name]["state"] == "exited": start(name)
    case ["push", _]: print(f"1: digest: sha256:{len(engine['calls']):064} size: 1")
    case ["save", _, archive, *_]: Path(archive).touch()
file.write_text(json.dumps(engine))
"""
INFO = {"ServerVersion": "26.1.5", "OperatingSystem": "Debian", "SecurityOptions": None}


class Engine:
    def __init__(self, file):
        self._file = file

    def __getitem__(self, key):
        return json.loads(self._file.read_text())[key]

    def __setitem__(self, key, value):
        self._file.write_text(json.dumps(json.loads(self._file.read_text()) | {key: value}))

    def calls(self, verb):
        return [words for words in self["calls"] if words[0] == verb]


@pytest.fixture
def engine(tmp_path, monkeypatch):
    for name in ("docker", "kind", "kubectl", "helm"):
        (tmp_path / name).write_text(f"#!{sys.executable} -IS\n{PROGRAM}")
        (tmp_path / name).chmod(0o755)
    file = tmp_path / "engine.json"
    file.write_text(json.dumps({"calls": [], "containers": {}, "clusters": [], "info": INFO}))
    variables = {"PATH": tmp_path, "ENGINE": file, "XDG_CACHE_HOME": tmp_path, "E2E_BUILDER": "docker"}
    # `make soak-kind` changes these, and monkeypatch restores them.
    variables |= {"E2E_CLUSTER": "mine", "E2E_PROVIDER": "kind", "E2E_RELEASE": ""}
    for name, value in variables.items():
        monkeypatch.setenv(name, str(value))
    return Engine(file)


@pytest.fixture
def provider(engine):
    made = kind.KindProvider("c")
    made.up(3, print)
    return made


def test_workers_keep_numbers_and_addresses_in_any_order_of_failures(engine, provider):
    before, containers = provider.nodes(), engine["containers"]
    provider.kill_node(1)
    provider.kill_node(2)
    assert provider.nodes() == before
    provider.start_node(2)
    provider.start_node(1)
    assert engine["containers"] == containers
    assert engine.calls("kill") == [["kill", "c-worker2"], ["kill", "c-worker"]]


@pytest.mark.parametrize("has_rebooted", [False, True])
def test_up_brings_dead_nodes_back_at_their_addresses(engine, provider, has_rebooted):
    containers = engine["containers"]
    provider.kill_node(3)
    if has_rebooted:
        engine["containers"] = {name: {"state": "exited", "address": ""} for name in containers}
    provider.up(3, print)
    assert engine["containers"] == containers


def test_a_cut_covers_both_address_families_and_can_be_repeated(engine, provider, tmp_path):
    """Runs the provider's shell commands against a firewall that is a folder of rules."""
    rules = tmp_path / "rules"
    rules.mkdir()
    for name in ("iptables", "ip6tables"):
        (tmp_path / name).write_text(
            f'#!/bin/sh\nrule="{rules}/{name} $3 $4"\n'
            'case $2 in -C) test -e "$rule";; -I) /bin/mkdir "$rule";; -D) /bin/rmdir "$rule";; esac\n'
        )
        (tmp_path / name).chmod(0o755)
    counts = []
    for step in (provider.heal, provider.cut, provider.cut, provider.heal):
        step(1)
        shell = os.posix_spawn("/bin/sh", engine.calls("exec")[-1][2:], os.environ)
        assert os.waitpid(shell, 0)[1] == 0
        counts.append([len(list(rules.glob(f"{name} *"))) for name in ("iptables", "ip6tables")])
    assert counts == [[0, 0], [4, 4], [4, 4], [0, 0]]


def test_the_image_of_the_nodes_can_be_chosen(engine, monkeypatch):
    monkeypatch.setenv("E2E_KIND_IMAGE", "localhost/node:1")
    kind.KindProvider("c").up(3, print)
    assert engine.calls("create")[0][-2:] == ["--image", "localhost/node:1"]


@pytest.mark.parametrize(
    ("info", "named"),
    [
        ({"OperatingSystem": "Docker Desktop"}, "Docker Desktop"),
        ({"SecurityOptions": ["name=seccomp", "name=rootless"]}, "rootless Docker"),
        ({"ServerVersion": ""}, "does not answer"),
    ],
)
def test_an_engine_with_unreachable_containers_is_named_before_any_build(engine, info, named):
    assert kind.KindProvider("c").lacks() == []
    engine["info"] = INFO | info
    assert named in " ".join(kind.KindProvider("c").lacks())


def test_missing_helm_is_named_before_any_build(engine, tmp_path):
    (tmp_path / "helm").unlink()
    assert kind.KindProvider("c").lacks()[0] == "Install helm, or Go to build it."


def test_a_second_cluster_needs_enough_inotify_instances(engine, tmp_path, monkeypatch):
    monkeypatch.setattr(kind, "INOTIFY_LIMIT", tmp_path / "limit")
    kind.INOTIFY_LIMIT.write_text("128\n")
    engine["clusters"] = ["demo"]
    with pytest.raises(ClusterError, match="max_user_instances=512"):
        kind.KindProvider("c").up(3, print)
    assert engine["containers"] == {}


def test_docker_saves_both_names_and_builds_on_the_parent_of_this_clone(engine):
    parent = build_all(["sequencer-node"], print)["sequencer-node"]
    assert engine.calls("save")[0][-2:] == ["localhost/sequencer-node:dev", "localhost/sequencer-node:next"]
    engine["calls"] = []
    build_all(["sequencer-exchange"], print)
    assert [words[0] for words in engine["calls"]] == ["load", "build", "save"]
    assert engine.calls("load")[0][-1] == str(parent)


def test_docker_builds_a_release_from_its_wheel_and_pushes_it_under_its_version(engine, tmp_path):
    version, built, said = read_version(REPOSITORY), tmp_path / "built", []
    built.mkdir()
    write_chart(version, built)
    write_manifest(version, built)
    for name in IMAGES:
        build_released(
            name, version, tmp_path / name / "wheels", {}, built / image_file(name, version), print
        )
    assert f"compiled={tmp_path}/sequencer-node" in engine.calls("build")[0]
    assert "COPY --from=compiled /wheels " in (REPOSITORY / "node/Dockerfile").read_text()
    assert [words[3:] for words in engine.calls("save")] == [[f"localhost/{one}:{version}"] for one in IMAGES]
    install(built, tmp_path / "dist")
    engine["calls"] = []
    push(tmp_path / "dist", "127.0.0.1:5000", said.append)
    assert [words[0] for words in engine["calls"]] == ["load", "tag", "push"] * 2
    assert said[-1].endswith(f"nodeImage=127.0.0.1:5000/sequencer-node:{version}@sha256:{3:064}")


def test_the_soak_uses_the_engine_of_the_host_and_removes_only_its_own_clusters(engine, tmp_path):
    (tmp_path / "make").write_text(f'#!/bin/sh\necho $E2E_CLUSTER $1 >>{tmp_path}/made; [ "$1" != demo ]\n')
    (tmp_path / "make").chmod(0o755)
    with pytest.raises(ClusterError, match="`make demo` failed"):
        soak_kind.main([])
    assert (tmp_path / "made").read_text() == "mine-soak release\nmine-soak demo\nmine-soak demo-down\n"
    (tmp_path / "made").unlink()
    soak_kind.main(["make", "e2e"])
    assert (tmp_path / "made").read_text().split()[1::2] == ["e2e", "demo-down"]


@pytest.mark.parametrize(("is_root", "named"), [(False, "root"), (True, "debootstrap.*micromamba.*Go")])
def test_the_soak_names_what_both_kinds_of_engine_lack(engine, tmp_path, monkeypatch, is_root, named):
    monkeypatch.setattr(requirements, "is_root", lambda: is_root)
    monkeypatch.setattr(requirements, "search_path", lambda: str(tmp_path))
    (tmp_path / "kind").unlink()
    with pytest.raises(ClusterError, match=f"kind is missing.*\n.*{named}"):
        soak_kind.main([])


def test_a_variant_needs_nothing_that_the_python_of_debian_12_lacks(tmp_path, monkeypatch):
    monkeypatch.delattr(tarfile.TarInfo, "replace", raising=False)
    (tmp_path / "manifest.json").write_text('[{"Config": "config.json", "Layers": []}]')
    (tmp_path / "config.json").write_text('{"config": {"Env": []}, "rootfs": {"diff_ids": []}}')
    with tarfile.open(tmp_path / "image.tar", "w") as image:
        for name in ("manifest.json", "config.json"):
            image.add(tmp_path / name, name)
    (tmp_path / "modules").mkdir(mode=0o700)
    write_variant(tmp_path / "image.tar", [tmp_path / "modules"], "node:variant", tmp_path / "variant.tar")
    with (
        tarfile.open(tmp_path / "variant.tar") as image,
        tarfile.open(fileobj=image.extractfile("variant.tar")) as layer,
    ):
        assert [entry.mode for entry in layer] == [0o755]
