"""In a clone without a released commit, the error says how to fetch it. Input: a repository without commits."""

import subprocess
from pathlib import Path

import pytest
from released.build import BuildError, export


def test_a_clone_without_the_release_says_how_to_fetch_it(tmp_path: Path) -> None:
    subprocess.run(["git", "init", "--quiet", str(tmp_path)], check=True)
    with pytest.raises(BuildError, match="git fetch --unshallow"):
        export(tmp_path, tmp_path / "source")
