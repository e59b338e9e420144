"""Runs any program so that neither it nor its children outlive the parent, even if that is killed.

Usage: python -m sequencer._program_guard COMMAND...

The parent gives this process a process group of its own, and a pipe as standard input. On SIGTERM, or at the end of
that input, the group gets SIGTERM. It gets SIGKILL when the program has ended, or after ten seconds.
"""

import os
import signal
import subprocess
import sys
import threading

_STOP_WAIT_S = 10


def guard(command: list[str]) -> int:
    """Run a program, and return its exit status as a shell does."""

    def stop(*_: object) -> None:
        signal.signal(signal.SIGTERM, signal.SIG_IGN)
        os.killpg(os.getpid(), signal.SIGTERM)
        signal.alarm(_STOP_WAIT_S)

    def kill(*_: object) -> None:
        os.killpg(os.getpid(), signal.SIGKILL)

    def stop_with_stdin() -> None:
        os.read(sys.stdin.fileno(), 1)
        signal.pthread_kill(threading.main_thread().ident or 0, signal.SIGTERM)

    signal.signal(signal.SIGALRM, kill)
    # A request that arrives while the program starts must not be lost.
    early: list[object] = []
    signal.signal(signal.SIGTERM, lambda *_: early.append(True))
    try:
        program = subprocess.Popen(command, stdin=subprocess.DEVNULL)  # noqa: S603  # the user's own command
    except OSError as error:
        sys.stderr.write(f"{command[0]} cannot be started: {error.strerror}.\n")
        return 127
    signal.signal(signal.SIGTERM, stop)
    if early:
        stop()
    threading.Thread(target=stop_with_stdin, daemon=True).start()
    code = program.wait()
    if signal.getsignal(signal.SIGTERM) is signal.SIG_IGN:
        kill()
    stop()
    return code if code >= 0 else 128 - code


if __name__ == "__main__":
    sys.exit(guard(sys.argv[1:]))
