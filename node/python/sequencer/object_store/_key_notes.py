"""Notes in a store about its keys, and the check that each writer makes.

```text
encryption/NUMBER-use-KEY        a writer has begun to use this key, so plain writers are refused
encryption/NUMBER-retire-KEY     writers of this key are refused
encryption/NUMBER-only-KEY       all other known keys are retired, and this one is not
encryption/NUMBER-free-KEY       no object needs this retired key
```
KEY is the id of a key, or `plain`. The notes are empty, count in the order of their numbers, and are never changed or
deleted. Invariant: a write succeeds only if the notes have allowed its key at most `LEASE_S` before the write ended.
"""

import re
from collections.abc import Callable, Collection, Iterable
from enum import Enum
from typing import Final

from sequencer._problems import Problem, Step
from sequencer.environment import Environment
from sequencer.errors import ConfigError
from sequencer.object_store._sealing import PLAIN, VARIABLE

FOLDER: Final = "encryption"
LEASE_S: Final = 10.0
"""Seconds for which a writer relies on the notes about keys that it has read."""
_WORDS: Final = ("free", "use", "retire", "only")
"""Order of the notes of one number, whose writers did not know of each other."""
_NOTE: Final = re.compile(rf"{FOLDER}/(\d{{10}})-({'|'.join(_WORDS)})-([0-9a-f]{{16}}|{PLAIN})")


class KeyState(Enum):
    """What the notes say about one key."""

    USED = "used"
    """Writers may use it."""
    RETIRED = "retired"
    """Writers are refused, but objects may still need it."""
    FREE = "free"
    """Writers are refused, and no object needs it."""


class KeyNotes:
    """The notes of one store. All methods block, and raise the errors of `ObjectStore`.

    Args:
        own: Id of the key with which this process writes.
        names: Lists the notes.
        add: Stores a note.
    """

    def __init__(
        self,
        store: str,
        own: str,
        names: Callable[[], Iterable[str]],
        add: Callable[[str], None],
        environment: Environment,
    ) -> None:
        self._store = store
        self._own = own
        self._names = names
        self._add = add
        self._clock = environment.clock
        self._allowed_until_s = float("-inf")

    def states(self) -> dict[str, KeyState]:
        """Return the state of each key that the notes name."""
        return self._read()[1]

    # fault: replica-without-a-key-stores-plain-text
    def admit(self) -> None:
        """Check that this process may write; call it before and after each write.

        Raises:
            ConfigError: The store refuses its key, or plain text.
        """
        began_s = self._clock.monotonic()
        if began_s < self._allowed_until_s:
            return
        number, states = self._read()
        if self._own != PLAIN and self._own not in states:
            self._note(number, "use", self._own)
            states = self.states()
        self._require_own(states)
        self._allowed_until_s = began_s + LEASE_S

    def retire_others(self, known: Collection[str]) -> None:
        """Make the own key the only one for writers.

        Args:
            known: Further keys that writers may have, although no note names them.
        """
        number, states = self._read()
        for key in sorted(set(known) - {self._own, *states}):
            self._note(number, "retire", key)
        if [key for key, state in states.items() if state is KeyState.USED] != [self._own]:
            self._note(number, "only", self._own)

    def free_all_but(self, needed: Collection[str]) -> None:
        """Note that no object needs the other retired keys.

        Raises:
            ConfigError: The own key was retired meanwhile, so objects may have other keys again.
        """
        number, states = self._read()
        self._require_own(states)
        for key, state in states.items():
            if state is KeyState.RETIRED and key not in needed:
                self._note(number, "free", key)

    def _note(self, number: int, word: str, key: str) -> None:
        self._add(f"{FOLDER}/{number:010d}-{word}-{key}")

    def _read(self) -> tuple[int, dict[str, KeyState]]:
        """Return the number for the next note, and the states."""
        found = filter(None, map(_NOTE.fullmatch, self._names()))
        notes = sorted((int(one[1]), _WORDS.index(one[2]), one[3]) for one in found)
        states: dict[str, KeyState] = {}
        for _, index, key in notes:
            match _WORDS[index]:
                case "use" if key not in states:
                    states |= {key: KeyState.USED, PLAIN: KeyState.RETIRED}
                case "retire":
                    states[key] = KeyState.RETIRED
                case "only":
                    states |= {one: KeyState.RETIRED for one in states if states[one] is KeyState.USED}
                    states = {PLAIN: KeyState.RETIRED, **states, key: KeyState.USED}
                case "free" if states.get(key) is KeyState.RETIRED:
                    states[key] = KeyState.FREE
                case _:
                    pass
        return (notes[-1][0] + 1 if notes else 0), states

    def _require_own(self, states: dict[str, KeyState]) -> None:
        if states.get(self._own, KeyState.USED) is KeyState.USED:
            return
        used = " or ".join(key for key, state in states.items() if state is KeyState.USED)
        if self._own == PLAIN:
            text = f"{self._store} is encrypted, and takes no plain text."
            how = f"Give this process the key {used} in {VARIABLE}. To end the encryption on purpose"
            step = Step(how, "backup encrypt", ("--off",))
        elif used == PLAIN:
            text = f"The encryption of {self._store} was turned off."
            step = Step(
                f"Start this process without {VARIABLE}, or turn it on again with {{command}}.",
                "backup encrypt",
            )
        else:
            text = f"The key {self._own} was retired in {self._store}."
            step = Step(f"Start this process with the key {used} in the first place of {VARIABLE}.")
        raise Problem("wrong_store_key", text, {"store": str(self._store)}, (step,)).error(
            ConfigError, path=VARIABLE
        )
