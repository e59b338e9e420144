"""Finds our commands in pages and in the source, and parses them without running them."""

import ast
import re
import shlex
from collections.abc import Iterator
from typing import NamedTuple

import typer
from reference.command_tree import PLUGIN, PROGRAM, root

_START = r"(?:kubectl )?sequencer (?=[a-z-])"
_IN_SHELL = re.compile(rf"(?:^|[|&;(]|\b(?:until|while|do|if)\b|^\$| -- )\s*({_START}.*)", re.MULTILINE)
_BLOCK = re.compile(r"^ *```(\w*)[^\n]*\n(.*?)^ *```$", re.MULTILINE | re.DOTALL)
_PLACEHOLDER = re.compile(r"\.\.\.|[$…{<]|\b[A-Z][A-Z_]*\b")
_HANDSHAKE = "sequencer link 1"
"""Label in the client protocol."""
_UNKNOWN = "…"
"""Stands for a value that the source computes."""


class Mention(NamedTuple):
    """A command in a file.

    Attributes:
        is_whole: Whether a reader runs it as it stands. Otherwise it may omit required arguments.
    """

    line: int
    text: str
    is_whole: bool


def in_shell(script: str) -> Iterator[tuple[int, str]]:
    """Yield each command of a script with its offset, up to the next operator of the shell."""
    script = script.replace("\\\n", "  ")
    at = 0
    while found := _IN_SHELL.search(script, at):
        yield found.start(1), found[1]
        at = found.start(1) + len("kubectl sequencer")


def in_page(text: str) -> Iterator[Mention]:
    """Yield the commands in the code blocks and code spans of a page."""
    for block in _BLOCK.finditer(text):
        if block[1] in {"sh", "text", "console"}:
            for at, command in in_shell(block[2]):
                yield Mention(text.count("\n", 0, block.start(2) + at) + 1, command, is_whole=True)
    yield from in_prose(_BLOCK.sub(lambda block: "\n" * block[0].count("\n"), text))


def in_prose(text: str, first_line: int = 1) -> Iterator[Mention]:
    """Yield the commands between backticks."""
    for span in re.finditer(r"`([^`]+)`", text):
        if "sequencer " not in span[1] or span[1].startswith(_HANDSHAKE):
            continue
        for _, command in in_shell(" ".join(span[1].replace("\\|", "|").split())):
            yield Mention(first_line + text.count("\n", 0, span.start()), command, is_whole=False)


def in_python(source: str) -> Iterator[Mention]:
    """Yield the commands in the strings of a module: between backticks, or as a whole string."""
    if "sequencer " not in source:
        return
    inner = set()
    # In a module that builds steps for kubectl, a bare command is one of the plugin.
    prefix = "kubectl " * ("on_kubernetes(" in source)
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.JoinedStr):
            inner.update(node.values)
            text = "".join(one.value if isinstance(one, ast.Constant) else _UNKNOWN for one in node.values)
        elif isinstance(node, ast.Constant) and isinstance(node.value, str) and node not in inner:
            text = node.value
        else:
            continue
        if "sequencer " in text:
            is_bare = re.match(_START, text) and "`" not in text
            yield from in_prose(f"`{prefix}{text}`" if is_bare else text, node.lineno)


def fault(command: str, *, is_whole: bool) -> str:
    """Return what is wrong with a command line; empty if the parser takes it.

    Values that are placeholders, such as `POSITION` or `$at`, are not checked, and files need not exist.
    """
    program = PLUGIN if command.startswith(PLUGIN) else PROGRAM
    parser, words = root(program), _words(command.removeprefix(program))
    while hasattr(parser, "commands") and words and not words[0].startswith("-"):
        if words[0] in parser.commands:
            name = words.pop(0)
        elif parser.name == "gateway" or (parser.name == "service" and ":" in words[0]):
            name = "run"
        elif _PLACEHOLDER.search(words[0]):
            return ""
        else:
            return f"there is no command {words[0]}"
        parser = parser.commands[name]
    if not is_whole and words and words[-1] in _flags_with_values(parser):
        words.append(_UNKNOWN)
    context = typer.Context(parser, help_option_names=["-h", "--help"])
    try:
        values, rest, given = parser.make_parser(context).parse_args(words)
        for one in parser.params:
            value = values.get(one.name)
            if one not in given or value in (None, ()):
                if one.required and is_whole and "help" not in values:
                    return f"{one.opts[0]} is missing"
            elif not (
                one.is_eager
                or _PLACEHOLDER.search(str(value))
                or "Path" in str(one.type_descriptor.annotation)
            ):
                one.handle_parse_result(context, values, [])
    except typer.TyperException as error:
        return error.format_message()
    if extra := [word for word in rest if _UNKNOWN not in word and word != "..."]:
        return "" if parser.allow_extra_args or context.allow_extra_args else f"unexpected {' '.join(extra)}"
    return ""


def _flags_with_values(parser) -> set[str]:
    return {flag for one in parser.params if not getattr(one, "is_flag", True) for flag in one.opts}


def _words(text: str) -> list[str]:
    """Split the words of one command, up to the first operator or comment of the shell."""
    text = re.sub(r"\$\([^()]*\)", "$VALUE", text)
    lexer = shlex.shlex(re.sub(r" \d>", " >", text), posix=True, punctuation_chars=True)
    lexer.whitespace_split = True
    words = []
    for word in lexer:
        if word and not word.strip("();<>|&"):
            break
        # The source appends computed flags to a word, as in `sequencer status{flags}`.
        words.append(
            word if word == _UNKNOWN or not re.fullmatch(r"[a-z-]+…+", word) else word.rstrip(_UNKNOWN)
        )
    return words
