"""The programs have one command line: the commands that we show can be parsed, and each flag has one meaning.

Input: the parsers of `sequencer` and `kubectl sequencer`, the pages and the source. No command runs.
"""

import ast
import re
import shlex
import subprocess
from collections import defaultdict
from dataclasses import fields
from pathlib import Path
from typing import get_args, get_origin

import pytest
from reference.command_tree import APPS, PROGRAM, commands
from sequencer.cli.connection import ConnectionOptions
from sequencer_operator.plan.service.command import arguments
from support.command_lines import fault, in_page, in_prose, in_python, in_shell
from support.operator.versions import OLD, facts_of

ROOT = Path(__file__).parents[2]
PACKAGE = ROOT / "node" / "python" / "sequencer"
ALL = [command for program in APPS for command in commands(program)]

LOCAL = {
    *("new", "manifests", "node", "dev", "lint", "stat", "log verify", "backup new-key", "backup salvage"),
    *("token", "profile list", "profile show", "profile use", "profile delete"),
}
"""Commands that talk to no cluster. Every other one needs the connection options."""
UNCHECKED = ("CHANGELOG.md", "docs/reference/commands")
"""The changelog names commands of earlier releases, and the examples in the reference are those of the help."""


def tracked(*patterns):
    listing = ["git", "ls-files", "--cached", "--others", "--exclude-standard", *patterns]
    return subprocess.run(listing, cwd=ROOT, check=True, capture_output=True, text=True).stdout.splitlines()


def faults(names, find):
    """Return the wrong commands in some files, and the number of all commands."""
    found = [(name, one) for name in names for one in find((ROOT / name).read_text(encoding="utf-8"))]
    judged = [(name, one, fault(one.text, is_whole=one.is_whole)) for name, one in found]
    return "\n".join(f"{name}:{one.line}: {one.text}: {why}" for name, one, why in judged if why), len(found)


@pytest.mark.parametrize(
    ("command", "why"),
    [
        ("sequencer leader transfer 2 | cat", ""),
        ("sequencer service ledger:Ledger --replica $id 2> log &", ""),
        ("sequencer leader move 2", "no command move"),
        ("sequencer service stats", "no command stats"),
        ("sequencer status --nodes 3", "No such option"),
        ("sequencer status now", "unexpected now"),
        ("sequencer trim soon", "integer"),
        ("sequencer trim", "floor is missing"),
        ("kubectl sequencer doctor --node a:1", "No such option"),
    ],
)
def test_the_check_of_a_command_line(command, why):
    found = fault(command, is_whole=True)
    assert why in found and bool(why) == bool(found)


def test_each_command_has_an_example_of_itself_that_parses():
    for command in ALL:
        (line,) = [text for _, text in in_shell(command.example) if text.startswith(command.name)]
        assert not fault(line, is_whole=True), line
        # The parser of the plugin would take the value of another command's -n for a namespace.
        assert command.program == PROGRAM or not re.search(r" -n \d", line), line


@pytest.mark.parametrize("kind", ["Machine", "Gateway", "Reader", "Http"])
def test_the_command_in_the_pod_of_a_program_parses(kind):
    words = [
        re.sub(r"\$\(\w+\)", "1", one)
        for one in arguments(facts_of(OLD | {"kind": kind}, election_timeout_ms=300))
    ]
    assert not fault(shlex.join(words), is_whole=True)


def test_each_argument_and_option_has_a_help_text():
    assert not [(command.name, one.name) for command in ALL for one in command.parameters if not one.help]


def test_the_commands_in_the_pages_parse():
    pages = [name for name in tracked("*.md") if not name.startswith(UNCHECKED)]
    wrong, count = faults(pages, in_page)
    assert not wrong, wrong
    assert count > 200


@pytest.mark.parametrize(
    ("patterns", "find"),
    [
        (("node/python/*.py", "operator/*.py", "examples/*.py", "bench/*.py"), in_python),
        (("node/crates/*.rs", "charts/*.yaml", "charts/*.txt", "charts/*.json"), in_prose),
    ],
    ids=["python", "other"],
)
def test_the_commands_that_the_source_recommends_parse(patterns, find):
    wrong, count = faults(tracked(*patterns), find)
    assert not wrong, wrong
    assert count > 5


def test_a_flag_has_one_meaning():
    """A short flag abbreviates one long flag, and a long flag takes one kind of value.

    A command may repeat a flag, or accept more kinds: `--at latest|POSITION|TIME` beside `--at POSITION`.
    """
    uses = defaultdict(lambda: defaultdict(list))
    for command in ALL:
        for one in command.parameters:
            if one.param_type_name != "option":
                continue
            kind = one.type_descriptor.annotation
            kind = get_args(kind)[0] if get_origin(kind) is list else kind
            kind = str if kind is Path else kind
            long, *short = sorted(one.opts, key=len, reverse=True)
            uses[long][kind.__name__, command.value_name(one)].append(command.name)
            for flag in short:
                # kubectl has taken -n for the namespace, so short flags are compared within each program.
                uses[command.program, flag]["short", long].append(command.name)
    clashes = []
    for flag, meanings in uses.items():
        widest = max(meanings, key=lambda meaning: meaning[1].count("|"))
        narrower = {meaning for meaning in meanings if set(meaning[1].split("|")) < set(widest[1].split("|"))}
        if meanings.keys() - narrower != {widest}:
            clashes.append(f"{flag}: { ({meaning: names[0] for meaning, names in meanings.items()}) }")
    assert not clashes, "\n".join(clashes)


def test_each_option_names_its_value():
    """Without this, two flags that take unrelated numbers would seem to have one meaning."""
    options = [
        (command, one) for command in ALL for one in command.parameters if one.param_type_name == "option"
    ]
    unnamed = {one.opts[0] for command, one in options if re.fullmatch(r"<[^|]*>", command.value_name(one))}
    assert not unnamed, " ".join(sorted(unnamed))


def test_each_command_that_talks_to_a_cluster_has_the_same_connection_options():
    names = {field.name for field in fields(ConnectionOptions)}
    described = {
        command.path: [(one.opts, one.envvar, one.help) for one in command.parameters if one.name in names]
        for command in commands(PROGRAM)
    }
    assert len(described["status"]) == len(names)
    assert {path for path, options in described.items() if options != described["status"]} == LOCAL


def test_libraries_import_neither_the_commands_nor_what_they_print_with():
    libraries = [path for path in PACKAGE.rglob("*.py") if PACKAGE / "cli" not in path.parents]
    assert len(libraries) > 100
    for path in libraries:
        for node in ast.walk(ast.parse(path.read_text(encoding="utf-8"))):
            if isinstance(node, ast.Import | ast.ImportFrom):
                start = f"{node.module}." if isinstance(node, ast.ImportFrom) else ""
                for alias in node.names:
                    assert not re.match(r"(typer|rich|click|sequencer\.cli)\b", start + alias.name), path
