"""`support.expected` fails at a changed text, and `--record` changes only the file of texts. pytest is real."""

import subprocess
import sys
from pathlib import Path

TESTS = """
from support.expected import expect, expect_error

def test_output(tmp_path):
    expect(f"{tmp_path}/log is full after {id(tmp_path)} bytes")
    expect("3 members", numbers=True)

def test_error():
    with expect_error(ValueError):
        raise ValueError("no such account")
"""


def test_a_changed_text_fails_until_it_is_recorded(tmp_path):
    def failures(source, *options):
        (tmp_path / "test_it.py").write_text(source)
        command = [sys.executable, "-B", "-m", "pytest", "-p", "support.expected", "-rf", *options]
        variables = {"PYTHONPATH": str(Path(__file__).parents[2]), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
        done = subprocess.run(
            command, cwd=tmp_path, env=variables, capture_output=True, text=True, check=False
        )
        assert done.returncode in (0, 1), done.stdout + done.stderr
        return [
            line.split()[1].partition("::")[2] for line in done.stdout.splitlines() if line[:6] == "FAILED"
        ]

    both = ["test_output", "test_error"]
    assert failures(TESTS) == both
    assert failures(TESTS, "--record") == failures(TESTS) == []
    assert failures(TESTS.replace("3 members", "2 members").replace("no such", "unknown")) == both
    assert failures(TESTS.replace('expect("3 members", numbers=True)', "")) == ["test_output"]
    assert failures(TESTS.partition("def test_error")[0], "--record") == []
    assert (tmp_path / "test_it.txt").read_text() == (
        "=== test_output\n  TMP/log is full after # bytes\n---\n  3 members\n"
    )
