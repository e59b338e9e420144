"""Problems as values: a code, facts, and the steps that resolve them.

Programs decide by the code and the facts, and never by a sentence. Each step keeps its command apart from its prose,
so the shell adds the options of the connection, and the plugin for kubectl spells the command in its own way.
"""

import re
import shlex
from collections.abc import Callable, Iterable, Mapping
from typing import Any, Concatenate, Final

import msgspec
from msgspec.structs import replace

from sequencer._wordings import Wording
from sequencer.errors import FailedError, SequencerError

GROUPS: Final = frozenset(
    {
        "service",
        "service canary",
        "gateway",
        "reader",
        "leader",
        "member",
        "backup",
        "secondary",
        "log",
        "schema",
        "fix",
        "profile",
        "wait",
    }
)
"""Commands that have subcommands."""
LOCAL: Final = frozenset(
    {
        "new",
        "manifests",
        "token",
        "node",
        "dev",
        "lint",
        "stat",
        "log verify",
        "backup new-key",
        "backup salvage",
    }
    | {"profile", "profile list", "profile show", "profile use", "profile delete"}
)
"""Commands that talk to no cluster."""
_PLACE: Final = "{command}"
_CARRIED: Final = "_problem"
"""Attribute of an exception that has its problem, and the part of its message that renders it."""


class Step(msgspec.Struct, frozen=True):
    """One thing that the user can do.

    Attributes:
        purpose: With a command, the case in which it helps, such as "To drop the message", or a sentence in which
            `{command}` stands for it. Otherwise a whole sentence.
        command: Words of the command behind its program, such as `service skip`; empty if the step is no command.
        arguments: Its arguments and flags, without those of the connection.
        needs_change: Whether the user must first correct the code or the options with which the command runs.
        program: `sequencer`; `kubectl` for a step that exists only on Kubernetes.
    """

    purpose: str
    command: str = ""
    arguments: tuple[str, ...] = ()
    needs_change: bool = False
    program: str = "sequencer"

    @property
    def words(self) -> str:
        """The command line behind its program."""
        return f"{self.command} {shlex.join(self.arguments)}".rstrip()

    @property
    def is_local(self) -> bool:
        """Whether the command is the same everywhere: it talks to no existing cluster, or selects one by itself."""
        is_sweep = self.command == "bench" and "--sweep" in self.arguments
        return self.command in {*LOCAL, "profile save"} or is_sweep or self.program != "sequencer"

    def render(self, spell: Spelling | None = None) -> str:
        """Return the step as a sentence; by default for the shell."""
        if not self.command:
            return self.purpose
        command = (spell or in_shell())(self)
        before, place, behind = self.purpose.partition(_PLACE)
        return f"{before}{command}{behind}" if place else f"{self.purpose}, run {command}."


Spelling = Callable[[Step], str]
"""Returns the command of a step in quotes, as the user must type it."""


def in_shell(options: str = "") -> Spelling:
    """Return the spelling for the `sequencer` command; `options` select the cluster, and begin with a space."""
    return lambda step: f"`{step.program} {step.words}{'' if step.is_local else options}`"


def as_sentences(steps: Iterable[Step], spell: Spelling | None = None) -> str:
    """Return steps as one line of advice."""
    return " ".join(step.render(spell) for step in steps)


def step_of(words: list[str], purpose: str = "") -> Step:
    """Return the step for the words behind `sequencer`."""
    count = 1
    while " ".join(words[:count]) in GROUPS and re.fullmatch(
        "[a-z][a-z-]*", "".join(words[count : count + 1])
    ):
        count += 1
    return Step(purpose, " ".join(words[:count]), tuple(words[count:]))


def steps_of(advice: str) -> tuple[Step, ...]:
    """Return the steps of advice that arrives as text, from a released node or in the report of a reader.

    Each command becomes a step. `as_sentences` restores the text.
    """
    steps: list[Step] = []
    rest = advice
    for found in reversed(list(Wording.COMMAND.pattern.finditer(advice))):
        step = step_of(split_words(found[1]))
        # A command with a pipe, or with other quotes, stays in the prose.
        if step.command and step.words == found[1]:
            before, behind = rest[: found.start()], rest[found.end() :]
            if steps:
                # The words between two commands are divided at the end of a sentence, or else of a clause.
                gap = next((one for one in (". ", "; ", ", ", " ") if one in behind), "")
                end = behind.rfind(gap) + len(gap)
                steps[0] = replace(steps[0], purpose=behind[end:] + steps[0].purpose)
                behind = behind[:end].removesuffix(" ")
            steps.insert(0, replace(step, purpose=_PLACE + behind))
            rest = before
    if not steps:
        return (Step(advice),) if advice else ()
    return replace(steps[0], purpose=rest + steps[0].purpose), *steps[1:]


def split_words(line: str) -> list[str]:
    """Return the words of a command line, also if a quote is not closed."""
    try:
        return shlex.split(line)
    except ValueError:
        return line.split()


def respell(text: str, spell: Spelling) -> str:
    """Spell the commands in a text that has no steps, such as a refusal or a report of another process."""

    def spelled(found: re.Match[str]) -> str:
        step = step_of(split_words(found[1]))
        # The text may quote its arguments in another way, or continue with a pipe.
        return spell(step).replace(step.words, found[1], 1) if step.command else found[0]

    return Wording.COMMAND.pattern.sub(spelled, text)


class Problem(msgspec.Struct, frozen=True):
    """Something that is wrong or refused, and the ways to resolve it.

    Attributes:
        code: Name for programs and tests, such as `skip_needs_timer`; it never changes.
            docs/reference/errors.md lists all codes.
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
        return as_sentences(self.steps, spell)

    def render(self, spell: Spelling | None = None) -> str:
        """Return the text, followed by the steps."""
        return f"{self.text} {self.advice(spell)}".rstrip()

    def within(self, before: str, behind: str = "") -> Problem:
        """Return the problem with more text in front, and with more sentences as its last step."""
        return replace(
            self, text=before + self.text, steps=(*self.steps, Step(behind)) if behind else self.steps
        )

    def error[**P, E: BaseException](
        self, make: Callable[Concatenate[str, P], E], /, *arguments: P.args, **named: P.kwargs
    ) -> E:
        """Return an exception of any class that carries this problem, and has it as its message."""
        return self.attach(make(self.render(), *arguments, **named))

    def attach[E: BaseException](self, error: E, spell: Spelling | None = None) -> E:
        """Let an exception carry this problem, which its message renders with `spell`. Return the exception."""
        setattr(error, _CARRIED, (self, self.render(spell)))
        return error


def class_code(kind: type[BaseException]) -> str:
    """Return the code of a failure without a problem of its own: that of its nearest class in `sequencer.errors`."""
    public = (one for one in kind.__mro__ if one.__module__ == SequencerError.__module__)
    nearest = next((one for one in public if one not in (SequencerError, FailedError)), FailedError)
    return re.sub("(?<=.)(?=[A-Z])", "_", nearest.__name__.removesuffix("Error")).lower()


def problem_of(error: BaseException) -> Problem:
    """Return the problem of any exception. Its text and its steps together say all that the message says.

    An exception that quotes its cause has the problem of that cause.
    """
    message = str(error)
    cause: BaseException | None = error
    while cause is not None and not hasattr(cause, _CARRIED):
        cause = cause.__cause__
    if cause is not None:
        carried: tuple[Problem, str] = getattr(cause, _CARRIED)
        problem, rendered = carried
        before, quoted, behind = f"{message} ".partition(f"{rendered} ")
        if quoted:
            return problem.within(before, behind.removesuffix(" "))
        if cause is error:
            return replace(problem, text=message, steps=())
    facts = {
        name: value
        for name, value in vars(error).items()
        if isinstance(value, str | int | float) and value != "" and not name.startswith("_")
    }
    return Problem(class_code(type(error)), message, {**getattr(error, "facts", {}), **facts})
