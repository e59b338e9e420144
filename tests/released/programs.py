"""The programs that a release has told its users to write, with the steps of the changelog applied."""

from pathlib import Path
from typing import Final, NamedTuple

from released.build import LATEST
from released.old_data import unpack


class Step(NamedTuple):
    """An edit that users must make when they upgrade.

    Attributes:
        announced: Words of CHANGELOG.md that tell them so.
        files: Pattern for paths in `programs.tar.xz`.
    """

    announced: str
    files: str
    old: str
    new: str


STEPS: Final[tuple[Step, ...]] = (
    Step(
        "also declare the attributes and queries that change with it",
        "guides/canary.md",
        '--expect "Balance.cents=a fee of 1 cent for each deposit"',
        '--expect "Balance.cents=a fee of 1 cent for each deposit" --expect "Accounts.balances=the same fee"',
    ),
    Step(
        "also declare the attributes and queries that change with it",
        "manifests/canary.yaml",
        "    expected:\n",
        "    expected:\n"
        + "".join(
            f"    - {{message: bank, field: {one}, reason: the same fee}}\n" for one in ("balance", "paid")
        ),
    ),
    Step(
        "needs `--min-messages 1 --min-seconds 0`",
        "guides/canary.md",
        "canary promote accounts\npython",
        "canary promote accounts --min-messages 1 --min-seconds 0\npython",
    ),
    *(
        Step(f"`service {verb}`", "guides/*.md", f"service canary {verb}", f"service {verb}")
        for verb in ("promote", "rollback")
    ),
)
"""The only changes that the recorded programs may need."""


def unpack_programs(directory: Path, steps: tuple[Step, ...] = STEPS) -> Path:
    """Copy the programs into a directory, and make the edits that the changelog asks for."""
    unpack(LATEST, "programs", "programs", directory)
    changelog = (Path(__file__).parents[2] / "CHANGELOG.md").read_text(encoding="utf-8")
    unreleased = " ".join(changelog.partition(f"\n## {LATEST}\n")[0].split())
    for step in steps:
        assert step.announced in unreleased, f"CHANGELOG.md does not announce {step}"
        files = [one for one in directory.glob(step.files) if step.old in one.read_text(encoding="utf-8")]
        assert files, f"no program needs {step}"
        for file in files:
            file.write_text(file.read_text(encoding="utf-8").replace(step.old, step.new), encoding="utf-8")
    return directory
