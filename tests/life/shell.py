"""Runs the shipped command lines in this process, and finds the commands that their output advises."""

import contextlib
import functools
import io
import re
import shlex
from itertools import pairwise
from typing import NamedTuple

import typer.main
from sequencer.cli.app import make_app, run_app
from sequencer.verdict.consents import CONDITIONS

_QUOTED = re.compile(r"`((?:kubectl )?sequencer [^`]+)`")
_REMEDY = re.compile(r"^  (.+?): ((?:kubectl )?sequencer [^`\n]+)$", re.MULTILINE)
_ACCEPT = re.compile(r"--accept ((?:'[^']*'|\"'\")+|[\w:,.-]*\w)")

SWITCHED = re.compile(r"version \d+ answers")


class Result(NamedTuple):
    """Exit code of a command, and all that it has printed."""

    code: int
    text: str

    @property
    def is_refused(self):
        """Whether the command says that it has failed, and not that its outcome is unknown."""
        return self.code not in (0, 4)

    @property
    def claims_switch(self):
        """Whether the command says that a version answers now."""
        return self.code == 0 and SWITCHED.search(self.text) is not None


@functools.cache
def _parser(program, command):
    """Building a parser takes longer than most commands."""
    if program == "kubectl":
        from sequencer.cli.kubectl.plugin import make_app as make_plugin

        return typer.main.get_command(make_plugin(command))
    return typer.main.get_command(make_app(command))


def run(words):
    """Run `sequencer ...` or `kubectl sequencer ...`."""
    program, arguments = words[0], words[words.index("sequencer") + 1 :]
    output = io.TextIOWrapper(io.BytesIO(), encoding="utf-8", write_through=True)
    with contextlib.redirect_stdout(output), contextlib.redirect_stderr(output):
        code = run_app(_parser(program, arguments[0]), list(arguments), name="sequencer")
    return Result(int(code), output.buffer.getvalue().decode())


def quoted_commands(text):
    """Return the commands in the sentences of a text, as lists of words."""
    return [shlex.split(one) for one in _QUOTED.findall(text)]


def accepted(words):
    """Return the names that a command line accepts."""
    return [name for flag, name in pairwise(words) if flag == "--accept"]


def advised_consents(text, words=()):
    """Return the names that a text advises to accept, unless a command line has them."""
    names = (shlex.split(one)[0] for one in _ACCEPT.findall(" ".join(text.split())))
    return [one for one in dict.fromkeys(names) if one not in accepted(words)]


def accepts_loss(words):
    """Return whether a command line accepts the loss of data."""
    return any(one not in CONDITIONS and not one.startswith("epochs:") for one in accepted(words))


def remedies(text):
    """Return the ways out that a status lists. Each is a list of commands: a case that begins with `and` adds one."""
    ways = []
    for case, command in _REMEDY.findall(text):
        if not (ways and case.lower().startswith(("and ", "then"))):
            ways.append([])
        ways[-1].append(shlex.split(command))
    return ways


def names_difference(unmet):
    """Return whether the unmet conditions of a canary include a difference from the active version."""
    return any(re.search(r"differ|\bother\b", one) for one in unmet)


def option(words, flag):
    """Return the value of an option in a command line; None if it is not there."""
    return words[words.index(flag) + 1] if flag in words else None


def without(words, *flags):
    """Return a command line without these options and their values."""
    return [
        word for before, word in zip(["", *words], words, strict=False) if not {before, word} & set(flags)
    ]
