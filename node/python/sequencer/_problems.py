"""Problems as values: a code, facts, and the steps that resolve them.

Programs decide by the code and the facts, and never by a sentence. Each step keeps its command apart from its prose,
so the shell adds the options of the connection, and the plugin for kubectl spells the command in its own way.
"""

import shlex
from collections.abc import Callable, Mapping
from typing import Any

import msgspec

from sequencer.errors import FailedError


class Step(msgspec.Struct, frozen=True):
    """One thing that the user can do.

    Attributes:
        purpose: With a command, the case in which it helps, such as "To drop the message". Otherwise a whole sentence.
        command: Words of the command behind `sequencer`, such as `service skip`; empty if the step is no command.
        arguments: Its arguments and flags, without those of the connection.
    """

    purpose: str
    command: str = ""
    arguments: tuple[str, ...] = ()

    @property
    def words(self) -> str:
        """The command line behind `sequencer`."""
        return f"{self.command} {shlex.join(self.arguments)}".rstrip()


Spelling = Callable[[Step], str]
"""Returns the command of a step in quotes, as the user must type it."""


def in_shell(options: str = "") -> Spelling:
    """Return the spelling for the `sequencer` command; `options` select the cluster, and begin with a space."""
    return lambda step: f"`sequencer {step.words}{options}`"


class Problem(msgspec.Struct, frozen=True):
    """Something that is wrong or refused, and the ways to resolve it.

    Attributes:
        code: Name for programs and tests, such as `skip_needs_timer`; it never changes.
        text: Sentences that say what is wrong, and where.
        facts: The values in the text, by name; they can be written as JSON.
        steps: Ways to resolve the problem, the normal one first.
    """

    code: str
    text: str
    facts: Mapping[str, Any] = {}
    steps: tuple[Step, ...] = ()

    def advice(self, spell: Spelling | None = None) -> str:
        """Return the steps as sentences."""
        spell = spell or in_shell()
        return " ".join(
            f"{step.purpose}, run {spell(step)}." if step.command else step.purpose for step in self.steps
        )

    def render(self, spell: Spelling | None = None) -> str:
        """Return the text, followed by the steps."""
        return f"{self.text} {self.advice(spell)}".rstrip()


class ProblemError(FailedError):
    """A failure that carries its problem, so that each program can spell the steps for its users."""

    def __init__(self, problem: Problem) -> None:
        super().__init__(problem.render())
        self.problem = problem
