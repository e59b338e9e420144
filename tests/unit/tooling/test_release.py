"""The parts of `make release` and `make push` that need no compiler and no registry.

Input: the repository, and small files in place of images. `e2e/test_release.py` builds and pushes.
"""

import json
import shutil
import subprocess
import tarfile
import tomllib

import pytest
import yaml
from release.bills import bill_of_materials
from release.build import check_portable, write_manifest
from release.files import CHECKSUMS, IMAGES, INSTALL, chart_file, image_file, install, read_version, verify
from release.pinned import write_pinned
from release.push import check_registry
from support.processes.image_registry import write_image
from support.release_files import write_chart

from e2e.cluster import ClusterError
from e2e.cluster.cache import REPOSITORY


def test_a_part_with_another_version_stops_the_release(tmp_path):
    version = read_version(REPOSITORY)
    chart = "charts/sequencer/Chart.yaml"
    for file in (
        "pyproject.toml",
        "node/pyproject.toml",
        "node/Cargo.toml",
        "operator/pyproject.toml",
        chart,
    ):
        (tmp_path / file).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(REPOSITORY / file, tmp_path / file)
    text = (tmp_path / chart).read_text()
    (tmp_path / chart).write_text(text.replace(f"appVersion: {version}", "appVersion: 0.0.9"))
    with pytest.raises(ClusterError, match=r"Chart\.yaml has appVersion: 0\.0\.9"):
        read_version(tmp_path)


def test_a_release_uses_the_maturin_of_every_other_build():
    workspace, node = (
        tomllib.loads((REPOSITORY / one / "pyproject.toml").read_text()) for one in (".", "node")
    )
    assert set(node["build-system"]["requires"]) <= set(workspace["dependency-groups"]["release"])


def test_a_wheel_must_run_with_the_promised_c_library():
    wheel = "sequencer-1-cp311-abi3-manylinux_2_28_x86_64.whl"
    for platform in ("manylinux_2_17_x86_64", "manylinux_2_28_x86_64"):
        check_portable(wheel, platform)
    for platform in ("manylinux_2_34_x86_64", "linux_x86_64", "manylinux_2_28_aarch64"):
        with pytest.raises(ClusterError, match=platform):
            check_portable(wheel, platform)
    with pytest.raises(ClusterError):
        check_portable("sequencer-1-cp311-abi3-linux_x86_64.whl", "manylinux_2_28_x86_64")


def release_in(folder, version):
    built = folder.with_name(f"built-{version}")
    built.mkdir()
    for name in (INSTALL, "sequencer-{}.tgz", "sequencer-node-{}.tar", "sequencer-operator-{}.tar"):
        (built / name.format(version)).write_text(name + version)
    return install(built, folder)


def test_a_release_replaces_the_former_one_and_keeps_other_files(tmp_path):
    folder = tmp_path / "dist"
    release_in(folder, "1")
    (folder / "notes.txt").write_text("mine")
    names = release_in(folder, "2")
    assert {one.name for one in folder.iterdir()} == {*names, "notes.txt"}
    subprocess.run(["sha256sum", "--check", "--strict", "--quiet", CHECKSUMS], cwd=folder, check=True)
    verify(folder, "2")
    with pytest.raises(ClusterError, match="has no release 1"):
        verify(folder, "1")


@pytest.mark.parametrize("damage", [lambda path: path.unlink(), lambda path: path.write_text("other")])
def test_a_changed_file_is_noticed(tmp_path, damage):
    release_in(tmp_path / "dist", "1")
    damage(tmp_path / "dist" / "sequencer-node-1.tar")
    with pytest.raises(ClusterError, match=r"sequencer-node-1\.tar is missing, or does not match"):
        verify(tmp_path / "dist", "1")


def test_the_files_to_hand_out_name_the_pushed_images_by_digest(tmp_path):
    built, dist = tmp_path / "built", tmp_path / "dist"
    built.mkdir()
    write_chart("1", built)
    write_manifest("1", built)
    for name in ("sequencer_node-1.whl", *(image_file(name, "1") for name in IMAGES)):
        (built / name).write_text(name)
    install(built, dist)
    (dist / "other-1.whl").write_text("not of this release")
    node, operator = (f"sha256:{number:064}" for number in (1, 2))
    write_pinned(dist, "1", "localhost/first", dict.fromkeys(IMAGES, node))
    pinned = write_pinned(dist, "1", "localhost/team", dict(zip(IMAGES, (node, operator), strict=True)))

    verify(dist, "1")
    subprocess.run(["sha256sum", "--check", "--strict", "--quiet", CHECKSUMS], cwd=pinned, check=True)
    assert {one.name for one in pinned.iterdir()} == {
        CHECKSUMS,
        INSTALL,
        chart_file("1"),
        "sequencer_node-1.whl",
    }
    documents = yaml.load_all((pinned / INSTALL).read_text(), yaml.CSafeLoader)
    (deployment,) = (one for one in documents if one["kind"] == "Deployment")
    (container,) = deployment["spec"]["template"]["spec"]["containers"]
    assert container["image"] == f"localhost/team/sequencer-operator:1@{operator}"
    assert f"--node-image=localhost/team/sequencer-node:1@{node}" in container["args"]
    with tarfile.open(pinned / chart_file("1")) as new, tarfile.open(dist / chart_file("1")) as old:
        assert new.getnames() == old.getnames()
        values = yaml.safe_load(new.extractfile("sequencer/values.yaml"))
    assert values["image"]["repository"] == "localhost/team/sequencer-operator"
    assert values["image"]["tag"] == operator
    assert values["nodeImage"] == f"localhost/team/sequencer-node:1@{node}"


def test_a_manifest_without_the_images_of_the_release_is_not_handed_out(tmp_path):
    release_in(tmp_path / "dist", "1")
    with pytest.raises(ClusterError, match="does not contain `localhost/sequencer-node:1`"):
        write_pinned(tmp_path / "dist", "1", "localhost/team", dict.fromkeys(IMAGES, "sha256:0"))
    assert not (tmp_path / "dist" / "pushed").exists()


@pytest.mark.parametrize(
    "text", ["registry.example.com/a/b-c/", "localhost:5000", "registry:5000/a", "[::1]:5000"]
)
def test_a_registry_begins_with_a_host(text):
    assert check_registry(text) == text.removesuffix("/")


@pytest.mark.parametrize(
    "text", ["", "team", "team/a", "https://example.com", "example.com/Team", "example.com/a:1"]
)
def test_no_registry_is_guessed(text):
    with pytest.raises(ClusterError, match="make push REGISTRY="):
        check_registry(text)


def test_make_has_no_default_registry():
    command = ["make", "--dry-run", "--old-file=.cache/uv-bootstrap/bin/uv", "push"]
    printed = subprocess.check_output(command, cwd=REPOSITORY, env={"PATH": "/usr/bin:/bin"}, text=True)
    assert '--registry ""' in printed


def test_the_bill_lists_what_the_image_contains_in_the_end(tmp_path):
    packages = "opt/sequencer/lib/python3.11/site-packages"
    package = "Package: {}\nStatus: {}\nArchitecture: amd64\nVersion: {}\nDescription: one\n two\n\n".format
    crates = [
        {"type": "library", "name": "ring", "version": "0.17.1", "purl": "pkg:cargo/ring@0.17.1"},
        {"bom-ref": "path+file:///home/me", "name": "sequencer-core", "purl": "pkg:cargo/sequencer-core@1"},
    ]
    write_image(
        tmp_path / "image.tar",
        "localhost/sequencer-node:1",
        {
            "./usr/lib/os-release": 'ID=debian\nVERSION_ID="12"\n',
            "./var/lib/dpkg/status": package("libc6", "install ok installed", "2.36-8"),
            "usr/local/lib/python3.11/site-packages/wheel-1.dist-info/METADATA": "Name: wheel\nVersion: 1\n",
        },
        {
            "var/lib/dpkg/status": package("libc6", "install ok installed", "2.36-9+deb12u1")
            + package("gcc", "deinstall ok config-files", "12"),
            "usr/local/lib/python3.11/site-packages/.wh.wheel-1.dist-info": "",
            f"{packages}/Py_YAML-6.dist-info/METADATA": "Name: Py_YAML\nVersion: 6\nLicense-Expression: MIT\n",
            f"{packages}/sequencer-1.dist-info/METADATA": "Name: sequencer\nVersion: 1\n",
            f"{packages}/sequencer-1.dist-info/sboms/rust.json": json.dumps({"components": crates}),
        },
        variables=("PYTHON_VERSION=3.11.9",),
    )
    components = bill_of_materials(tmp_path / "image.tar", "sequencer-node", "1")["components"]
    assert [one["purl"] for one in components] == [
        "pkg:cargo/ring@0.17.1",
        "pkg:deb/debian/libc6@2.36-9%2Bdeb12u1?arch=amd64&distro=debian-12",
        "pkg:generic/python@3.11.9",
        "pkg:generic/sequencer@1",
        "pkg:pypi/py-yaml@6",
    ]
    assert components[-1]["licenses"] == [{"expression": "MIT"}]
