"""`make chaos`: an exchange runs while its network, processes and disks fail; then an audit checks every message.

    python -m chaos [--seed N] [--seconds S] [--released]

It needs Linux, `ip`, and root or the right to create user namespaces. Where it cannot run, the exit status is 1 and the
reason is printed. If the variable SUITE_NOT_RUN names a file, the exit status is 0 and the reason is written to that
file, so that `make test` continues and reports it. As root, missing packages are installed. With CI=true, a run that
is still impossible counts as a failure.
"""

import argparse
import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Final

from chaos.apart import apart, environment, missing
from chaos.plan import seed_of_commit
from released.build import released_build

ROOT: Final = Path(__file__).parents[2]
SECONDS: Final = 120.0
"""Duration of the faults and recoveries. Start and audit add up to one minute."""


def main() -> int:
    """Run the suite once, and return the exit status."""
    parser = argparse.ArgumentParser(prog="chaos")
    parser.add_argument("--seed", type=int, help="chooses the faults; by default the commit does")
    parser.add_argument("--seconds", type=float, default=SECONDS, help="how long faults happen")
    parser.add_argument("--released", action="store_true", help="mix the latest release with this build")
    wishes = parser.parse_args()
    seed = seed_of_commit(ROOT) if wishes.seed is None else wishes.seed
    reason = missing()
    if reason is not None:
        return _not_run(reason)
    options = f"--seed {seed} --seconds {wishes.seconds:g}" + " --released" * wishes.released
    sys.stdout.write(f"chaos with seed {seed}; `make chaos CHAOS='{options}'` repeats its faults\n")
    sys.stdout.flush()
    directory = tempfile.mkdtemp(prefix="chaos-")
    words = ["--directory", directory, "--seed", str(seed), "--seconds", str(wishes.seconds)]
    if wishes.released:
        words += ["--released", str(released_build().python)]
    command = [*apart(), sys.executable, "-m", "chaos.story", *words]
    code = subprocess.run(command, env=environment(), check=False).returncode
    if code == 0:
        shutil.rmtree(directory)
    else:
        sys.stderr.write(f"Seed {seed} failed. What each process logged is in {directory}.\n")
    return code


def _not_run(reason: str) -> int:
    note = os.environ.get("SUITE_NOT_RUN")
    if os.environ.get("CI") == "true" or not note:
        sys.stderr.write(f"The chaos suite cannot run here. {reason}\n")
        return 1
    Path(note).write_text(reason, encoding="utf-8")
    return 0


if __name__ == "__main__":
    sys.exit(main())
