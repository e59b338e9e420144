"""Type-checks the code that ships for systems on which no test runs: macOS, and Linux on arm64.

Rust needs its standard library for each target. If the toolchain lacks one, the script takes a compiler with both from
conda-forge if the host has micromamba, and otherwise asks rustup. If that fails, it says so, and fails only if `CI` is
`true`. Nothing is linked, so no C compiler or SDK for a target is needed.
"""

import os
import shutil
import subprocess
import sys
import tomllib
from pathlib import Path

TARGETS = ("aarch64-apple-darwin", "aarch64-unknown-linux-gnu")
CONDA_RUST = "1.94.0"
"""conda-forge has the libraries of both targets only for some versions."""
ROOT = Path(__file__).resolve().parents[1]
NODE = ROOT / "node"


def fetch_toolchain() -> Path | None:
    """Return the folder of a compiler that has all targets; None if there is none to be had."""
    own = Path(subprocess.check_output(["rustc", "--print", "sysroot"], cwd=NODE, text=True).strip())
    conda = ROOT / f".cache/rust-{CONDA_RUST}"

    def find() -> Path | None:
        libraries = [f"lib/rustlib/{target}/lib/libstd-*.rlib" for target in TARGETS]
        return next((one for one in (own, conda) if all(any(one.glob(path)) for path in libraries)), None)

    if find() is None and shutil.which("micromamba"):
        create = ["create", "--yes", "--quiet", "--override-channels", "--channel", "conda-forge"]
        packages = [f"{name}={CONDA_RUST}" for name in ("rust", *(f"rust-std-{one}" for one in TARGETS))]
        subprocess.run(["micromamba", *create, "--prefix", conda, *packages], check=False)
    elif find() is None and shutil.which("rustup"):
        subprocess.run(["rustup", "target", "add", *TARGETS], cwd=NODE, check=False)
    return find()


def check_rust(toolchain: Path) -> bool:
    """Return whether the native module and all of its crates compile for the targets, without a warning."""
    packages = tomllib.loads((NODE / "Cargo.lock").read_text(encoding="utf-8"))["package"]
    ring = next(one["version"] for one in packages if one["name"] == "ring").replace(".", "_")
    command = ["cargo", "check", "--quiet", "--locked", "--package", "sequencer-python"]
    # The compiler of conda-forge is older than the one that the crates ask for.
    command.append("--ignore-rust-version")
    # Its own folder keeps the other builds current, and waits for none of them.
    command += ["--target-dir", "target/platforms"]
    for target in TARGETS:
        command += ["--target", target, f"--config=target.{target}.rustflags=['--deny=warnings']"]
        # A setting for the native library of `ring` takes the place of its build script, which compiles C.
        command.append(f"--config=target.{target}.ring_core_{ring}_.rustc-link-lib=[]")
    variables = os.environ | {"RUSTC": str(toolchain / "bin/rustc"), "PYO3_NO_PYTHON": "1"}
    return subprocess.run(command, cwd=NODE, env=variables, check=False).returncode == 0


def check_python() -> bool:
    """Return whether the package uses only those names of the standard library that macOS has."""
    options = ["--platform=darwin", "--cache-dir=.mypy_cache/darwin", "--no-error-summary", "node/python"]
    return subprocess.run([sys.executable, "-m", "mypy", *options], cwd=ROOT, check=False).returncode == 0


def main() -> int:
    """Run both checks, and print one line for each at the end."""
    toolchain = fetch_toolchain()
    rust = None if toolchain is None else check_rust(toolchain)
    python = check_python()
    words = {True: "passed", False: "failed"}
    missing = (
        f"NOT CHECKED, because the targets could not be installed: rustup target add {' '.join(TARGETS)}"
    )
    print(f"Python for macOS: {words[python]}")
    print(f"Rust for macOS and arm64: {missing if rust is None else words[rust]}")
    is_excused = rust is None and os.environ.get("CI") != "true"
    return 0 if python and (rust or is_excused) else 1


if __name__ == "__main__":
    sys.exit(main())
