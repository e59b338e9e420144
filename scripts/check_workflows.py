"""Checks the hosted workflows with actionlint: those of this repository, and that of a new project.

The first run builds actionlint into `.cache`, from the Go modules that `actionlint/go.sum` pins. A host without a
usable Go gets the one of the dependency group `go`. If the build fails, so does the check.
"""

import hashlib
import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
MODULE = ROOT / "scripts" / "actionlint"
PACKAGE = "github.com/rhysd/actionlint/cmd/actionlint"
OF_A_NEW_PROJECT = ROOT / "node/python/sequencer/local/template/plan.yml"


def find_actionlint() -> Path:
    """Return the pinned actionlint, and build it if it is missing.

    Raises:
        RuntimeError: No Go could build it. The message has the output of each attempt.
    """
    pins = b"".join((MODULE / name).read_bytes() for name in ("go.mod", "go.sum"))
    program = ROOT / ".cache" / "actionlint" / hashlib.sha256(pins).hexdigest()[:12]
    if program.exists():
        return program
    print("building actionlint", file=sys.stderr)
    program.parent.mkdir(parents=True, exist_ok=True)
    uv = [str(ROOT / ".cache/uv-bootstrap/bin/uv"), "run", "--quiet", "--locked", "--isolated"]
    failures = []
    with tempfile.TemporaryDirectory(dir=program.parent) as working:
        built = Path(working, "actionlint")
        for go in (["go"], [*uv, "--only-group=go", f"--python={sys.executable}", "go"]):
            if not shutil.which(go[0]):
                failures.append(f"{go[0]} is missing.")
                continue
            done = subprocess.run(
                [*go, "build", "-mod=readonly", "-buildvcs=false", "-o", str(built), PACKAGE],
                cwd=MODULE,
                env=os.environ | {"CGO_ENABLED": "0", "GOWORK": "off"},
                capture_output=True,
                text=True,
                check=False,
            )
            if done.returncode == 0:
                return built.replace(program)
            failures.append(done.stderr.strip())
    advice = "The workflows were not checked, because actionlint could not be built. Check the network, or install Go."
    raise RuntimeError("\n".join([*failures, advice]))


def main(files: list[str]) -> int:
    """Check the given files, or else all workflows. Return 0 only if actionlint has run and found nothing."""
    workflows = files or [*map(str, sorted(ROOT.glob(".github/workflows/*.y*ml"))), str(OF_A_NEW_PROJECT)]
    try:
        program = find_actionlint()
    except RuntimeError as error:
        print(error, file=sys.stderr)
        return 1
    # actionlint would call these two if the host has them, and the result would depend on the host.
    status = subprocess.run([program, "-shellcheck=", "-pyflakes=", *workflows], check=False).returncode
    if status == 0:
        print(f"actionlint found no fault in {len(workflows)} workflows")
    return status


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
