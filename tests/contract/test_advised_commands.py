"""A message advises a command through a `Step`, and not inside a sentence.

Input: the source of both distributions, without docstrings and help texts.
"""

import ast
import re
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
NO_ADVICE = {
    "cli/option_groups.py": 1,
    "cli/service/app.py": 1,
    "cli/service/selection.py": 1,
    "cli/wait.py": 1,
    "connectors/sql/_postgres.py": 2,
    "kubernetes/_access.py": 1,
    "local/_running.py": 1,
    "local/manifests.py": 1,
    "local/setup.py": 1,
    "monitoring/replica_metrics.py": 1,
    "plan/cluster/preparation.py": 1,
    "plan/steps.py": 3,
}
"""They name a program, in a message, a help text, a generated file, a database, or the spelling of any step."""

_COMMAND = re.compile(r"(`|: |\b[Rr]un |^)(kubectl )?sequencer [a-z{]")
_HELP = {"Option", "Argument", "_option", "Meta", "old_command", "old_group"}


def texts_with_commands(node):
    """Yield the line of each text that has a command."""
    children = list(ast.iter_child_nodes(node))
    match node:
        case ast.Expr(value=ast.Constant()) | ast.keyword(arg="help" | "epilog"):
            return
        case ast.Call(func=ast.Name(id=name) | ast.Attribute(attr=name)) if name in _HELP:
            return
        case (
            ast.Call(func=ast.Name(id="Step"), args=[_, command, *_])
            | ast.Call(func=ast.Name(id="kubectl_step"), args=[_, _, command, *_])
            | ast.Call(func=ast.Name(id="on_kubernetes"), args=[command, *_])
        ):
            children.remove(command)
        case ast.Constant(value=str(text)) if _COMMAND.search(text):
            yield node.lineno
        case ast.JoinedStr(values=parts):
            children = [one for one in parts if isinstance(one, ast.FormattedValue)]
            if _COMMAND.search("".join("{}" if one in children else one.value for one in parts)):
                yield node.lineno
    for child in children:
        yield from texts_with_commands(child)


@pytest.mark.parametrize(
    ("source", "count"),
    [
        ('raise FailedError("Run `sequencer " "status`.")', 1),
        ('text = f"Use `kubectl sequencer {verb}`."', 1),
        ('text = f"To delete it: sequencer service delete {name}"', 1),
        ('words = f"sequencer reader status {name}"', 1),
        ('Step("After `sequencer status`", "doctor")', 1),
        ('kubectl_step(kubectl, "See {command}.", "kubectl sequencer status")', 0),
        ('"""As `sequencer status` prints it."""', 0),
        ('typer.Option(help="As for `sequencer status`.")', 0),
    ],
)
def test_the_search_finds_a_command_in_a_sentence(source, count):
    assert len(list(texts_with_commands(ast.parse(source)))) == count


def test_no_sentence_has_a_command():
    found = {
        path.relative_to(package).as_posix(): list(texts_with_commands(ast.parse(path.read_text("utf-8"))))
        for package in (ROOT / "node/python/sequencer", ROOT / "operator/sequencer_operator")
        for path in package.rglob("*.py")
    }
    wrong = {name: lines for name, lines in found.items() if len(lines) != NO_ADVICE.get(name, 0)}
    assert not wrong, f"advise a command with a Step; these lines have one in a text: {wrong}"
    assert NO_ADVICE.keys() <= found.keys()
