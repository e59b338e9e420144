"""Runs the unit tests on the oldest supported Python, on that of the images, and on the newest one.

The Python of `.venv` is left out, since `make test-python` covers it. Each other one is taken from the host, from
conda-forge if the host has micromamba, or from uv's download. It gets the locked dependencies in `.cache/pythons`, and
shares the native module of `.venv`, whose ABI is stable. The script fails if it cannot get a Python.

Arguments go to pytest, in place of `tests/unit`. `PYTHONS="3.12 3.14"` selects other versions.
"""

import os
import re
import shutil
import subprocess
import sys
from importlib.metadata import distributions
from pathlib import Path

NEWEST = "3.15"
ROOT = Path(__file__).resolve().parents[1]
CACHE = ROOT / ".cache/pythons"
UV = ROOT / ".cache/uv-bootstrap/bin/uv"


def wanted_versions() -> list[str]:
    """Return the versions to test, besides that of this process."""
    oldest = re.findall(r'requires-python = ">=(.+)"', (ROOT / "node/pyproject.toml").read_text("utf-8"))[0]
    images = re.findall(r"BASE_IMAGE=\S+/python:(\d+\.\d+)", (ROOT / "node/Dockerfile").read_text("utf-8"))[0]
    own = f"{sys.version_info.major}.{sys.version_info.minor}"
    return [one for one in dict.fromkeys((oldest, images, NEWEST)) if one != own]


def fetch_python(version: str) -> str:
    """Return the path of an interpreter; install one if the host has none."""
    conda = CACHE / f"conda-{version}"
    if (conda / "bin/python").exists():
        return str(conda / "bin/python")
    variables = os.environ | {"UV_PYTHON_INSTALL_DIR": str(CACHE / "uv"), "UV_PYTHON_DOWNLOADS": "manual"}
    find = [str(UV), "python", "find", "--system", "--no-project", f"cpython@{version}"]
    if subprocess.run(find, env=variables, capture_output=True, check=False).returncode != 0:
        if shutil.which("micromamba"):
            # Builds without the interpreter's lock end in `t`, and cannot load the native module.
            build = f"python={version}.*=*_cp{version.replace('.', '')}"
            create = ["create", "--yes", "--quiet", "--override-channels", "--channel", "conda-forge"]
            subprocess.run(["micromamba", *create, "--prefix", conda, build], check=True)
            return str(conda / "bin/python")
        subprocess.run([UV, "python", "install", "--no-bin", version], env=variables, check=True)
    return subprocess.check_output(find, env=variables, text=True).strip()


def make_environment(version: str) -> Path:
    """Install the dependencies and the packages of this work tree for a Python; return its interpreter."""
    folder = CACHE / version
    sync = [
        str(UV),
        "sync",
        "--quiet",
        "--locked",
        "--no-install-workspace",
        "--python",
        fetch_python(version),
    ]
    subprocess.run(sync, cwd=ROOT, env=os.environ | {"UV_PROJECT_ENVIRONMENT": str(folder)}, check=True)
    # The editable packages are copied from `.venv`. To install them would compile the native module again.
    for package in distributions():
        if '"editable":true' in (package.read_text("direct_url.json") or "").replace(" ", ""):
            for file in package.files or ():
                source, copy = Path(file.locate()), folder / f"lib/python{version}/site-packages" / file
                copy.parent.mkdir(parents=True, exist_ok=True)
                copy.write_bytes(source.read_bytes().replace(os.fsencode(sys.prefix), os.fsencode(folder)))
                shutil.copymode(source, copy)
    return folder / "bin/python"


def run_tests(version: str, arguments: list[str]) -> str:
    """Run pytest on a Python; return the result in words."""
    try:
        python = make_environment(version)
    except (OSError, subprocess.CalledProcessError) as error:
        return f"did not run, because it could not be installed: {error}"
    code = subprocess.run([python, "-m", "pytest", *arguments], cwd=ROOT, check=False).returncode
    return f"failed; repeat with {python.relative_to(ROOT)} -m pytest" if code else "passed"


def main() -> int:
    """Test each Python, and print one line for each at the end."""
    arguments = sys.argv[1:] or ["-q", "-n", "auto", "--dist", "worksteal", "tests/unit"]
    versions = os.environ.get("PYTHONS", "").split() or wanted_versions()
    results = {version: run_tests(version, arguments) for version in versions}
    for version, result in results.items():
        print(f"Python {version}: {result}")
    return 0 if set(results.values()) == {"passed"} else 1


if __name__ == "__main__":
    sys.exit(main())
