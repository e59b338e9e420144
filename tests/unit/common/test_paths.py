"""Tests of paths give the same answers on each Python."""

import pytest
from sequencer._system._paths import exists, is_dir, is_file


def test_what_is_there_and_what_is_not(tmp_path):
    (tmp_path / "file").touch()
    (tmp_path / "loop").symlink_to("loop")
    names = ("file", ".", "missing", "file/below", "loop", "a\0b")
    found = [[one for one in names if test(tmp_path / one)] for test in (exists, is_file, is_dir)]
    assert found == [["file", "."], ["file"], ["."]]


@pytest.mark.parametrize("test", [exists, is_file, is_dir])
def test_an_error_does_not_count_as_absence(tmp_path, test):
    with pytest.raises(OSError, match="too long"):
        test(tmp_path / (300 * "x"))
