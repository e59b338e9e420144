"""A new project keeps secrets, and the files with messages that commands write, out of git and of its image."""

import subprocess

from sequencer.local._new_project import write_project

PRIVATE = [".env", "tls.key", "halt.incident", "day.parquet", "rows.db", "report.html"]


def test_git_and_docker_leave_out_private_files(tmp_path):
    write_project(project := tmp_path / "ledger")
    subprocess.run(["git", "init", "--quiet"], cwd=project, check=True)
    asked = ["git", "check-ignore", "ledger.py", *PRIVATE]
    assert subprocess.check_output(asked, cwd=project, text=True).split() == PRIVATE
    patterns = (project / ".dockerignore").read_text().split()
    assert [one for one in PRIVATE if not any(map((project / one).full_match, patterns))] == []
