"""The record of a canary's code.

Input: a loaded module whose file changes. Checked: a change is noticed, and an unchanged file is read only once.
"""

import sys
from pathlib import Path
from types import SimpleNamespace

from sequencer.service._canary_findings import CanaryCode


def test_a_file_is_read_again_only_after_a_change(tmp_path, monkeypatch):
    file, read, read_bytes = tmp_path / "fees.py", [], Path.read_bytes
    file.write_text("FEE = 1")
    monkeypatch.setitem(sys.modules, "fees", SimpleNamespace(__file__=str(file)))
    monkeypatch.setattr(Path, "read_bytes", lambda path: (read.append(path), read_bytes(path))[1])
    CanaryCode(tmp_path, []).record()
    assert not CanaryCode(tmp_path, []).has_changed
    assert read.count(file) == 1
    file.write_text("FEE = 20")
    assert CanaryCode(tmp_path, []).has_changed
