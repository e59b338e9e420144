"""Starts the program of this process anew, which is the only way to end a thread that hangs."""

import contextlib
import os
import sys
from pathlib import Path
from typing import NoReturn


class Restart:
    """Remembers the directory and the variables of the process, which a handler may change."""

    def __init__(self) -> None:
        self._directory, self._variables = Path.cwd(), dict(os.environ)

    def __call__(self) -> NoReturn:
        """Run the same command line. The process keeps its id and its standard streams, so it needs no supervisor."""
        with contextlib.suppress(OSError, ValueError):
            sys.stdout.flush()
        os.chdir(self._directory)
        os.execve(sys.executable, [sys.executable, *sys.orig_argv[1:]], self._variables)  # noqa: S606  # this program
