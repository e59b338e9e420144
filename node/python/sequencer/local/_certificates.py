"""Certificates for a temporary cluster, made by the program `openssl`."""

import contextlib
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

from sequencer._system._tls import MEMBERS
from sequencer.errors import FailedError

_NEW = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -days 2"
_COMMANDS = (
    f"{_NEW} -subj /CN=ca -keyout ca.key -out ca.crt",
    f"{_NEW} -subj /CN={MEMBERS} -CA ca.crt -CAkey ca.key -keyout tls.key -out tls.crt "
    f"-addext subjectAltName=DNS:{MEMBERS}.local -addext basicConstraints=CA:FALSE",
)


@contextlib.contextmanager
def temporary_certificates() -> Iterator[Path]:
    """Provide a directory with a new CA, and the certificate of `members`.

    Raises:
        FailedError: `openssl` is missing or fails.
    """
    with tempfile.TemporaryDirectory(prefix="sequencer-tls-") as directory:
        try:
            for command in _COMMANDS:
                subprocess.run(command.split(), cwd=directory, check=True, capture_output=True, text=True)  # noqa: S603
        except (OSError, subprocess.CalledProcessError) as error:
            reason = str(getattr(error, "stderr", None) or error).strip()
            raise FailedError(
                f"No certificates could be created: {reason}. Install OpenSSL 3 or newer."
            ) from error
        Path(directory, "access.toml").write_text("[identities]\n", encoding="utf-8")
        yield Path(directory)
