"""Readers with plain methods, whose target is their directory. A file `hang-NUMBER` makes that message hang."""

import os
import threading

import msgspec
from sequencer.reader import Checkpoint, Reader, Sink, handles
from support.readers.messages import Numbered


class Login(msgspec.Struct):
    """The target admits the word in its file `login`."""

    word: str = ""


class Mailer(Reader):
    """Writes the number of each message, and the id of its process."""

    config_type, timeout_s = Login, 0.5

    def open(self):
        """Log in."""
        if (login := self.directory / "login").exists() and login.read_text() != self.config.word:
            raise ValueError(f"{self.config.word} is refused")

    def prove_login(self):
        """A login disturbs no other instance."""
        self.open()

    @handles(Numbered)
    def send(self, numbered, _delivery):
        """Send it, or hang once."""
        if (hang := self.directory / f"hang-{numbered.number}").exists():
            hang.unlink()
            os.chdir("/")
            threading.Event().wait()
        with (self.directory / "sent").open("a") as file:
            print(numbered.number, os.getpid(), file=file)


class Narrow(Sink):
    """Hangs in each transaction of more than two messages."""

    timeout_s, batch_size = 0.5, 4

    @handles(Numbered)
    def add(self, numbered, _delivery):
        """Note the number."""
        self.effects.append(numbered.number)

    def read_checkpoint(self):
        """Read it."""
        return self._read()[0]

    def commit(self, effects, _expected, new, *, clear=False):
        """Replace the file."""
        if len(effects) > 2:
            threading.Event().wait()
        (self.directory / "new").write_bytes(msgspec.json.encode((new, self._read()[1] + effects)))
        (self.directory / "new").replace(self.directory / "rows")

    def _read(self):
        if not (path := self.directory / "rows").exists():
            return None, []
        return msgspec.json.decode(path.read_bytes(), type=tuple[Checkpoint, list[int]])
