"""Advised commands as values, and their spelling in the message of a condition.

The operator shares no code with the plugin for kubectl. A contract test checks that both spell a step alike.
"""

import shlex
from typing import Final, NamedTuple

from sequencer_operator.plan.wordings import Wording

_SLOT: Final = "{command}"


class Place(NamedTuple):
    """What an advised command must select.

    Attributes:
        reader: Resource of the reader that the advice is about; empty for none.
    """

    cluster: str
    namespace: str
    reader: str = ""


class Step(NamedTuple):
    """One thing that the user can do, in the form in which a node sends it.

    Attributes:
        purpose: Text in which `{command}` stands for the command, or else the case in which the command helps.
        command: Its words behind `sequencer`; empty if the step is no command.
        arguments: Its arguments and flags, without cluster and namespace.
    """

    purpose: str
    command: str = ""
    arguments: tuple[str, ...] = ()

    def render(self, place: Place | None = None) -> str:
        """Return the step as text. Without a place, it only names the command."""
        if not self.command:
            return self.purpose
        command = _spell(f"{self.command} {shlex.join(self.arguments)}".rstrip(), place)
        before, slot, behind = self.purpose.partition(_SLOT)
        return f"{before}{command}{behind}" if slot else f"{self.purpose}, run {command}."


def respell(text: str, place: Place) -> str:
    """Spell the commands in a text that a node or a replica has written for the shell."""
    return Wording.COMMAND.pattern.sub(lambda found: _spell(found[1], place), text)


def _spell(words: str, place: Place | None) -> str:
    verb, _, rest = words.partition(" ")
    if verb in {"bench", "dev", "lint", "manifests"}:
        return f"`sequencer {words}`"
    if place is None:
        return f"`kubectl sequencer {words}`"
    namespace = f"--namespace {place.namespace}"
    match words.split():
        case ["reader", "delete", *_] if place.reader:
            # The plugin refuses that command, because a pod would create the reader again.
            return f"`kubectl delete sms {place.reader} {namespace}`"
        case ["status", *_]:
            parts = ["connect --cluster", place.cluster, namespace, "-- sequencer", words]
        case ["finalize" | "replace", *_]:
            parts = [verb, place.cluster, rest, namespace]
        case ["approve" | "abort" | "rollback", *_]:
            parts = [words, namespace]
        case _:
            parts = [words, "--cluster", place.cluster, namespace]
    return f"`kubectl sequencer {' '.join(filter(None, parts))}`"
