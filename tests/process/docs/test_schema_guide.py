"""The guide on schemas runs as printed. `tests/process/cli/test_catalogue.py` follows its steps for a release."""

from support.shown_output import Guide, run_shell


def test_it_runs_as_printed(tmp_path):
    with Guide("docs/guides/schemas.md") as guide:
        guide.run("See the messages", tmp_path)
        # The cluster has ended with the shell, as in CI.
        guide.run("Plan a release", tmp_path / "bank")
        guide.run("Check a change", tmp_path / "bank")
    run_shell("sequencer schema check --against catalogue.json", tmp_path / "bank", exit_code=1)
    run_shell("mv bank.py.bak bank.py; sequencer schema check --against catalogue.json", tmp_path / "bank")
