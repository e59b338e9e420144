"""Builds a release: the wheels, then the images from those wheels, their bills of materials, chart and manifest."""

import json
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path

from e2e.cluster import programs
from e2e.cluster.cache import REPOSITORY
from e2e.cluster.errors import ClusterError
from e2e.images.build import build_released, docker_or_buildah, image_named, run
from e2e.images.wheels import collect

from .bills import bill_of_materials
from .files import IMAGES, INSTALL, chart_file, image_file, install, read_version, substitute

GLIBC_MINOR = 28
"""The wheel needs glibc 2.28 or later, as in Debian 10 and RHEL 8."""


def build(folder: Path, say: Callable[[str], None]) -> None:
    """Write a release into a folder. After a failure, the folder still has its former release.

    Raises:
        ClusterError: A tool is missing, or a step has failed.
    """
    version, revision = read_version(REPOSITORY), _revision()
    # Name a missing tool before the compilation, which takes minutes.
    docker_or_buildah()
    helm = programs.find("helm", say)
    say(f"building release {version} from commit {revision}")
    labels = {"org.opencontainers.image.version": version, "org.opencontainers.image.revision": revision}
    folder.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=folder.resolve(), prefix=".building-") as working:
        built = Path(working, "release")
        built.mkdir()
        for name in IMAGES:
            collected, archive = Path(working, name, "wheels"), built / image_file(name, version)
            shutil.copy(_wheel(str(image_named(name).package), collected, say), built)
            build_released(name, version, collected, labels, archive, say)
            bill = json.dumps(bill_of_materials(archive, name, version), indent=1)
            archive.with_suffix(".cdx.json").write_text(bill + "\n", "utf-8")
        package_chart(helm, version, built)
        write_manifest(version, built)
        names = install(built, folder)
    say("\n".join(str(folder / name) for name in names))
    say("Next: make push REGISTRY=HOST/PATH")


def package_chart(helm: Path, version: str, folder: Path) -> Path:
    """Package the chart, with the images of this version as its defaults, and return the file."""
    with tempfile.TemporaryDirectory() as working:
        run([str(helm), "package", str(copy_chart(version, Path(working))), "--destination", str(folder)])
    return folder / chart_file(version)


def copy_chart(version: str, folder: Path) -> Path:
    """Copy the chart into a folder, with the images of this version as its defaults, and return the copy."""
    chart = Path(shutil.copytree(REPOSITORY / "charts" / "sequencer", folder / "sequencer"))
    values = chart / "values.yaml"
    values.write_text(re.sub(r"(: ?)dev$", rf"\g<1>{version}", values.read_text("utf-8"), flags=re.M))
    return chart


def write_manifest(version: str, folder: Path) -> None:
    """Write the manifest for an installation without helm, with the images of this version."""
    images = {f"localhost/{name}:dev": f"localhost/{name}:{version}" for name in IMAGES}
    text = (REPOSITORY / "manifests" / INSTALL).read_text("utf-8")
    (folder / INSTALL).write_text(substitute(text, images, f"manifests/{INSTALL}"), "utf-8")


def check_portable(wheel: str, platform: str) -> None:
    """Refuse a wheel that needs more of its host than the release promises.

    Args:
        wheel: Name of the file.
        platform: The most portable tag that auditwheel allows for its content.

    Raises:
        ClusterError: The name or the content does not fit `GLIBC_MINOR`.
    """
    found = re.fullmatch(r"manylinux_2_(\d+)_(\w+)", platform)
    if found is None or int(found[1]) > GLIBC_MINOR or f"manylinux_2_{GLIBC_MINOR}_{found[2]}" not in wheel:
        raise ClusterError(
            f"{wheel} must be a wheel for manylinux_2_{GLIBC_MINOR}, and auditwheel finds {platform}. "
            "Unset variables that change the linker, such as RUSTFLAGS, and check new dependencies for C libraries."
        )


def _wheel(package: str, folder: Path, say: Callable[[str], None]) -> Path:
    say(f"building the wheel of {package}")
    zig = {
        "MATURIN_PEP517_ARGS": f"--zig --compatibility manylinux_2_{GLIBC_MINOR}",
        # The linker's name depends on the path of maturin. In a new environment, cargo would compile everything again.
        "UV_NO_BUILD_ISOLATION": "1",
        "UV_PYTHON": sys.executable,
    }
    collect(package, folder, zig if package == "sequencer-node" else {})
    (wheel,) = folder.glob("*.whl")
    audit = [sys.executable, "-m", "auditwheel", "show", "--json", "--allow-pure-python-wheel", str(wheel)]
    report = json.loads(run(audit))
    if not report["pure"]:
        check_portable(wheel.name, report["overall_tag"])
    return wheel


def _revision() -> str:
    """Return the commit, with `-dirty` if the work tree differs from it."""

    def git(*words: str) -> str:
        done = subprocess.run(["git", *words], cwd=REPOSITORY, capture_output=True, text=True, check=False)
        return done.stdout.strip()

    commit = git("rev-parse", "HEAD") if shutil.which("git") else ""
    return f"{commit}{'-dirty' if git('status', '--porcelain') else ''}" if commit else "unknown"
