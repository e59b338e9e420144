"""Files that 0.4.0 has left open are closed, and those of the user are not touched."""

import os
import stat
import subprocess
import sys

import pytest
from sequencer._system._private_files import GROUP_VARIABLE
from sequencer.hosting.snapshots import SnapshotDirectory
from sequencer.object_store import ObjectStore


def write_open(root, *names):
    for name in names:
        (path := root / name).parent.mkdir(parents=True, exist_ok=True)
        path.write_text("IBAN")
    for path in root.rglob("*"):
        path.chmod(0o755 if path.is_dir() else 0o644)


def modes(root):
    return {str(one.relative_to(root)): stat.S_IMODE(one.stat().st_mode) for one in root.rglob("*")}


@pytest.mark.parametrize(("group", "folder", "file"), [("", 0o700, 0o600), ("1", 0o750, 0o640)])
def test_a_state_directory_and_a_store_close_only_their_own_entries(
    tmp_path, monkeypatch, group, folder, file
):
    monkeypatch.setenv(GROUP_VARIABLE, group)
    write_open(tmp_path, "snapshot-1", "files/fix/day", "clusters/c/part", "notes.txt")
    with SnapshotDirectory(tmp_path):
        ObjectStore(str(tmp_path)).create("clusters/c/other", b"")
    found = modes(tmp_path)
    assert {found[one] for one in ("snapshot-1", "files/fix/day", "clusters/c/part")} == {file}
    assert {found[one] for one in ("files", "files/fix", "clusters", "clusters/c")} == {folder}
    assert found["notes.txt"] == 0o644


def test_a_new_project_keeps_the_umask(tmp_path):
    command = [sys.executable, "-m", "sequencer.cli", "new", tmp_path / "bank"]
    subprocess.run(command, check=True, capture_output=True, umask=0o022, env=os.environ)
    assert set(modes(tmp_path).values()) == {0o755, 0o644}
