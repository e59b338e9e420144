"""`make release` and `make push`, with the builder of this host and a registry on its loopback interface.

Only `make soak` builds a whole release, because that compiles the Rust code once more. E2E_RELEASE names the folder of
a release that is built already.
"""

import json
import os
import re
import shlex
import subprocess
import zipfile
from dataclasses import replace
from pathlib import Path

import pytest
import yaml
from generate_operator import FOR_KUBERNETES
from release.build import package_chart, write_manifest
from release.files import CHECKSUMS, IMAGES, INSTALL, chart_file, image_file, install, read_version
from release.push import push
from support.processes.image_registry import run_registry, write_image

from e2e.cluster import ClusterError, programs
from e2e.cluster.cache import REPOSITORY
from e2e.operated_cluster import KIND, OperatedCluster, Resource
from e2e.publishing import Publishing
from e2e.test_installation import run_the_example

VERSION = read_version(REPOSITORY)
WHEEL = f"sequencer_node-{VERSION}-cp315-abi3-manylinux_2_28_{os.uname().machine}.whl"


def make(dist, *words):
    command = ["make", "--no-print-directory", *words, f"DIST={dist}"]
    return subprocess.check_output(command, cwd=REPOSITORY, text=True)


@pytest.fixture(scope="module")
def dist(tmp_path_factory):
    if built := os.environ.get("E2E_RELEASE"):
        return Path(built)
    folder = tmp_path_factory.mktemp("release") / "dist"
    make(folder, "release")
    return folder


@pytest.fixture
def registry(tmp_path, monkeypatch):
    with run_registry(tmp_path / "registry") as running:
        for name, value in running.variables.items():
            monkeypatch.setenv(name, value)
        yield running


def images_of_the_chart(*arguments):
    """Render the chart, and return the images of the operator and of new clusters."""
    command = [programs.find("helm"), "template", *arguments, *FOR_KUBERNETES, "--set=crds.install=false"]
    rendered = yaml.safe_load_all(subprocess.check_output(command, text=True))
    (deployment,) = (one for one in rendered if one and one["kind"] == "Deployment")
    (container,) = deployment["spec"]["template"]["spec"]["containers"]
    return container["image"], dict(one.split("=", 1) for one in container["args"])["--node-image"]


def configs_after_the_printed_command(printed, registry):
    """Return the configurations of the images that the printed `helm` command would run, from the registry."""
    words = shlex.split(printed.partition("helm upgrade --install ")[2].replace("\\\n", ""))
    found = {}
    for image in images_of_the_chart(*words):
        name, digest = re.fullmatch(
            rf"{registry.address}/team/([a-z-]+)(?::{VERSION})?@(\S+)", image
        ).groups()
        found[name] = registry.config(f"team/{name}", digest)["config"]
        assert found[name] == registry.config(f"team/{name}", VERSION)["config"]
    return found


def test_push_sends_the_release_and_prints_how_to_install_it(tmp_path, registry):
    built, dist, said = tmp_path / "built", tmp_path / "dist", []
    built.mkdir()
    for name in IMAGES:
        reference = f"localhost/{name}:{VERSION}"
        write_image(built / image_file(name, VERSION), reference, {"name": name}, variables=(f"NAME={name}",))
    chart = package_chart(programs.find("helm"), VERSION, built)
    assert images_of_the_chart("sequencer", chart) == tuple(
        f"localhost/{one}:{VERSION}" for one in IMAGES[::-1]
    )
    write_manifest(VERSION, built)
    install(built, dist)

    last = dist / image_file(IMAGES[-1], VERSION)
    content = last.read_bytes()
    last.write_bytes(content + bytes(512))
    with pytest.raises(ClusterError, match=CHECKSUMS):
        push(dist, f"{registry.address}/team", said.append)
    assert registry.read("_catalog")["repositories"] == []

    last.write_bytes(content)
    push(dist, f"{registry.address}/team", said.append)
    configs = configs_after_the_printed_command("\n".join(said), registry)
    assert {name: one["Env"] for name, one in configs.items()} == {name: [f"NAME={name}"] for name in IMAGES}

    # The chart and the manifest that are handed out need no options.
    plain = f"helm upgrade --install sequencer {dist / 'pushed' / chart.name}"
    assert configs_after_the_printed_command(plain, registry) == configs
    named = re.findall(rf"{registry.address}/(\S+):{VERSION}@(\S+)", (dist / "pushed" / INSTALL).read_text())
    assert {
        name.removeprefix("team/"): registry.config(name, digest)["config"] for name, digest in named
    } == configs


# These three tests are `alone`, so that one process builds the release for all of them.
@pytest.mark.soak
@pytest.mark.docker
@pytest.mark.alone
def test_a_whole_release_is_built_and_pushed(dist, registry):
    subprocess.run(["sha256sum", "--check", "--strict", "--quiet", CHECKSUMS], cwd=dist, check=True)
    assert {one.name for one in dist.iterdir() if one.is_file()} == {
        CHECKSUMS,
        INSTALL,
        WHEEL,
        f"sequencer_operator-{VERSION}-py3-none-any.whl",
        f"sequencer-{VERSION}.tgz",
        *(f"{name}-{VERSION}.{end}" for name in IMAGES for end in ("tar", "cdx.json")),
    }
    with zipfile.ZipFile(dist / WHEEL) as files:
        assert not [name for name in files.namelist() if "__pycache__" in name]
    for name, expected in zip(IMAGES, ({"rustls", "msgspec", "sequencer-node"}, {"kopf"}), strict=True):
        bill = (dist / f"{name}-{VERSION}.cdx.json").read_text()
        assert {"libc6", *expected} <= {one["name"] for one in json.loads(bill)["components"]}
        assert str(REPOSITORY) not in bill

    printed = make(dist, "push", f"REGISTRY={registry.address}/team")
    configs = configs_after_the_printed_command(printed, registry)
    assert {one["Labels"]["org.opencontainers.image.version"] for one in configs.values()} == {VERSION}


@pytest.mark.soak
@pytest.mark.online
@pytest.mark.alone
def test_the_wheel_of_a_release_runs_without_rust(dist, tmp_path):
    run_the_example(str(dist / WHEEL), tmp_path)


@pytest.mark.soak
@pytest.mark.docker
@pytest.mark.alone
def test_the_chart_of_a_release_runs_a_cluster_with_its_images(dist, provider, operator, namespace):
    for name in IMAGES:
        provider.load(dist / image_file(name, VERSION))
    operator.uninstall()
    try:
        replace(operator, chart=dist / chart_file(VERSION)).upgrade()
        namespace.run("apply", "-f", str(REPOSITORY / "manifests" / "minimal.yaml"))
        Resource(namespace, KIND, "main").wait_for("Ready")
        with Publishing(OperatedCluster(namespace, "main").client()) as publishing:
            publishing.wait_for_more()
        images = ("get", "pods", "--output=jsonpath={.items[*].spec.containers[*].image}")
        assert set(namespace.run(*images).split()) == {f"localhost/sequencer-node:{VERSION}"}
        assert set(operator.namespace.run(*images).split()) == {f"localhost/sequencer-operator:{VERSION}"}
    finally:
        operator.upgrade()
