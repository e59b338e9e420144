"""Each code of a problem has its entry in the reference, and both programs accept the command of each step.

Input: the source of the package, the errors page, and the parsers of both programs. No command runs.
"""

import ast
import re
import shlex
from pathlib import Path

import pytest
from reference.command_tree import PROGRAM, commands
from sequencer import errors
from sequencer._problems import (
    GROUPS,
    LOCAL,
    Step,
    as_sentences,
    class_code,
    in_shell,
    respell,
    step_of,
    steps_of,
)
from sequencer.cli.connection import ConnectionOptions
from sequencer.cli.kubectl.advice import Advice
from sequencer.cli.kubectl.shared_commands import CHECKS
from sequencer.kubernetes import Kubectl, _resources
from sequencer.kubernetes._calls import kubectl_step, on_kubernetes
from sequencer.kubernetes._ownership import Ownership
from sequencer.monitoring.doctor import Check
from sequencer.node.service_status import HaltCode
from sequencer.node.status import ServiceStatus
from sequencer.node.upgrade_check import ON_KUBERNETES
from sequencer.performance.values import VerdictKind
from sequencer.verdict.service_facts import start_words
from sequencer_operator.plan import steps as operator
from support.command_lines import fault, in_prose

ROOT = Path(__file__).parents[2]
PACKAGE = ROOT / "node/python/sequencer"
SOURCES = {path: path.read_text(encoding="utf-8") for path in sorted(PACKAGE.rglob("*.py"))}
MODULES = {
    path.relative_to(PACKAGE).as_posix(): ast.parse(source)
    for path, source in SOURCES.items()
    if "sequencer._problems" in source or "kubectl_step" in source or path.parent.name == "doctor"
}
GENERIC = {"_problems.py", "kubernetes/_calls.py"}
"""Modules that make steps of other steps or of whole commands."""
CODE_NAMES = {"code", "CODES", "HALTED"}
"""Names of the variables, constants and keyword arguments through which a code may reach its problem."""
ONLY_NAMED = {
    "service canary start",
    "service force-promote",
    "service snapshot",
    "service history",
    "new",
    "reader rebuild",
    "replay",
    "service delete",
    "service take-over",
}
"""Commands that a step may name without their required arguments, which the user chooses."""


def calls(tree, *names):
    for node in ast.walk(tree):
        if isinstance(node, ast.Call) and ast.unparse(node.func).rpartition(".")[2] in names:
            yield node


def choices(node):
    """Yield the expressions of which one is the value."""
    if isinstance(node, ast.IfExp):
        yield from (*choices(node.body), *choices(node.orelse))
    elif isinstance(node, ast.Dict):
        yield from node.values
    else:
        yield node


def codes_in(name, tree):
    places = [one.args[0] for one in calls(tree, "Problem", "problem", "Unmet") if one.args]
    if name.startswith("monitoring/doctor/"):
        places += [one.args[1] for one in calls(tree, "Finding", "advised")]
    if not places:
        return
    for one in (one for place in places for one in choices(place)):
        named = re.match(r"\w*", ast.unparse(one))[0] in CODE_NAMES
        is_passed_on = isinstance(one, ast.Attribute) and one.attr in ("code", "kind")
        assert isinstance(one, ast.Constant) or named or is_passed_on, f"{name}:{one.lineno}: a computed code"
    members = {one for kind in ast.walk(tree) if isinstance(kind, ast.ClassDef) for one in kind.body}
    for node in set(ast.walk(tree)) - members:
        match node:
            case (
                ast.keyword(arg=key, value=value)
                | ast.Assign(targets=[ast.Name(id=key)], value=value)
                | ast.AnnAssign(target=ast.Name(id=key), value=value)
            ) if key in CODE_NAMES and all(getattr(one, "value", None) != "" for one in choices(value)):
                # An empty `code` is the digest of a program.
                places.append(value)
    yield from (one.value for place in places for one in choices(place) if isinstance(one, ast.Constant))


def test_the_reference_has_each_code_once_and_no_other():
    page = (ROOT / "docs/reference/errors.md").read_text(encoding="utf-8").partition("\n### ")[2]
    tables, _, fine = page.partition("These codes have the verdict `ok`:")
    listed = re.findall(r"^\| `(\w+)` +\|", tables, re.MULTILINE) + re.findall(r"`(\w+)`", fine)
    codes = {code for name, tree in MODULES.items() for code in codes_in(name, tree)}
    codes |= {one.value for one in (*VerdictKind, *HaltCode)} | ON_KUBERNETES.keys()
    missing = ", ".join(sorted(codes - set(listed)))
    assert not missing, f"Add a row to docs/reference/errors.md for: {missing}"
    assert sorted(listed) == sorted(codes)


def test_the_reference_has_each_check_of_doctor():
    page = (ROOT / "docs/reference/diagnostics.md").read_text(encoding="utf-8")
    table = page.partition("| check | finds |")[2].partition("\n\n")[0]
    assert re.findall(r"^\| `(\w+)` \|", table, re.MULTILINE) == list(Check), (
        "docs/reference/diagnostics.md needs a row for each member of `Check`, in that order."
    )


def test_the_reference_has_the_code_of_each_class():
    page = (ROOT / "docs/reference/errors.md").read_text(encoding="utf-8")
    listed = re.findall(r"^\| \W*`(\w+Error)` \| `(\w+)` \|", page, re.MULTILINE)
    classes = {name for name in vars(errors) if name.endswith("Error")} - {"SequencerError"}
    assert dict(listed) == {name: class_code(getattr(errors, name)) for name in classes}


def as_text(node):
    """Return the text of an expression. A computed word is a placeholder, and computed flags are left out."""
    if isinstance(node, ast.Constant):
        return node.value
    if isinstance(node, ast.BinOp):
        return as_text(node.left) + as_text(next(choices(node.right)))
    if not isinstance(node, ast.JoinedStr):
        assert ast.unparse(node).startswith("start_words("), f"line {node.lineno}: a computed command"
        return start_words(ServiceStatus(id=1, name="risk", epoch=1, version=1, k=0), 2)
    text = ""
    for part in node.values:
        text += part.value if isinstance(part, ast.Constant) else "1" * text.endswith(" ")
    return text


def as_arguments(given):
    """Return arguments with a placeholder for each computed one, and whether none is left out."""
    known = tuple(
        one.value if isinstance(one, ast.Constant) else "1"
        for one in given
        if not isinstance(one, ast.Starred)
    )
    return known, len(known) == len(given)


def steps_in(name, tree):
    for call in calls(tree, "Step", "service_step"):
        # `service_step` of the operator takes the facts first, and adds the name of the service.
        named = ("risk",) * (ast.unparse(call.func) == "service_step")
        parts = call.args[len(named) :]
        if (
            len(parts) > 1
            and name not in GENERIC
            and (name, ast.unparse(parts[1])) != ("halts.py", "command")
        ):
            given = next(choices(parts[2])) if len(parts) > 2 else ast.Tuple(elts=[])
            assert isinstance(given, ast.Tuple), (
                f"{name}:{call.lineno}: write the arguments of a step as a tuple"
            )
            arguments, is_whole = as_arguments(given.elts)
            program = {one.arg: one.value.value for one in call.keywords if one.arg == "program"}
            for command in choices(parts[1]):
                step = Step("", command.value, named + arguments, **program)
                yield f"{name}:{call.lineno}", step, is_whole and step.words not in ONLY_NAMED
    for call in calls(tree, "on_kubernetes"):
        if isinstance(call.args[0], ast.Constant):
            arguments, is_whole = as_arguments(call.args[1:])
            yield f"{name}:{call.lineno}", on_kubernetes(call.args[0].value, *arguments), is_whole
    for call in calls(tree, "kubectl_step"):
        # One check has the verb as a parameter.
        words = as_text(call.args[2]).replace("sequencer 1", "sequencer approve")
        yield f"{name}:{call.lineno}", kubectl_step(Kubectl("trading"), "", words), True
    for call in calls(tree, "step"):
        for words in choices(call.args[2]) if len(call.args) == 3 else ():
            given = shlex.split(as_text(words).replace("NAME", "risk"))
            yield f"{name}:{call.lineno}", step_of(["service", *given]), True


STEPS = [one for name, tree in MODULES.items() for one in steps_in(name, tree)]


def plugin():
    risk = _resources.Service(
        _resources.Metadata("risk"),
        _resources.ServiceSpec(version=2),
        _resources.ServiceStatus(active=_resources.ActiveVersion(1)),
    )
    owner = Ownership(Kubectl("trading"), _resources.Cluster(_resources.Metadata("main")), [risk])
    return Advice(owner, CHECKS, is_selected=True).spell


@pytest.mark.parametrize("spell", [in_shell(" --profile prod"), plugin()], ids=["shell", "kubernetes"])
def test_the_command_of_each_step_is_accepted(spell):
    wrong = []
    for place, step, is_whole in STEPS:
        shown = spell(step)
        assert shown.startswith(("`sequencer ", "`kubectl ")), place
        for index, one in enumerate(in_prose(shown)):
            if why := fault(one.text, is_whole=is_whole and index == 0):
                wrong.append(f"{place}: {one.text}: {why}")
    assert not wrong, "\n".join(wrong)
    assert len(STEPS) > 30


def in_condition(step):
    return operator.Step("{command}", step.command, step.arguments).render(operator.Place("main", "trading"))


def test_the_plugin_accepts_each_step_of_the_operator():
    paths = Path(operator.__file__).parent.rglob("*.py")
    steps = [one for path in paths for one in steps_in(path.name, ast.parse(path.read_text("utf-8")))]
    for place, step, is_whole in steps:
        assert not fault(in_condition(step).strip("`"), is_whole=is_whole and bool(step.arguments)), place
    assert len(steps) > 20


def test_the_operator_spells_the_steps_of_other_processes_like_the_plugin():
    senders = ("performance/", "node/", "reading/", "connectors/", "canary/")
    steps = [step for place, step, _ in STEPS if place.startswith(senders)]
    # Only the plugin knows whether a command must wait for something.
    assert list(map(in_condition, steps)) == [re.sub(r"(?<=`) \(.*\)$", "", plugin()(one)) for one in steps]
    assert {"status", "finalize", "bench", "reader skip"} <= {step.command for step in steps}


def test_steps_know_the_tree_of_commands():
    found = commands(PROGRAM)
    assert {one.path.rpartition(" ")[0] for one in found} - {""} == GROUPS
    connected = {
        one.path
        for one in found
        if ConnectionOptions.__dataclass_fields__.keys() <= {it.name for it in one.parameters}
    }
    assert {one.path for one in found} - connected == LOCAL - GROUPS


@pytest.mark.parametrize(
    ("said", "shown"),
    [
        ("Run `sequencer trace 8`.", "Run `sequencer trace 8 --profile prod`."),
        ("`sequencer service skip 'a b' 8`", "`sequencer service skip 'a b' 8 --profile prod`"),
        (
            "`sequencer service canary start --expect 'A=b'`",
            "`sequencer service canary start --expect 'A=b' --profile prod`",
        ),
        ("`sequencer service status it's`", "`sequencer service status it's --profile prod`"),
        ("`sequencer bench --sweep`, `sequencer dev`", "`sequencer bench --sweep`, `sequencer dev`"),
        ("`sequencer  `", "`sequencer  `"),
    ],
)
def test_a_command_in_a_sentence_keeps_its_words(said, shown):
    assert respell(said, in_shell(" --profile prod")) == shown


@pytest.mark.parametrize(
    ("said", "commands"),
    [
        ("", []),
        ("Check its target.", [""]),
        (
            "Run `sequencer reader retry a`, or `sequencer reader skip a 8`. Wait.",
            ["reader retry", "reader skip"],
        ),
        (
            "See `sequencer top`. If it is slow, run `sequencer trace 8` and `sequencer doctor`",
            ["top", "trace", "doctor"],
        ),
        ("Run `sequencer subscribe | head`, and then `sequencer reader retry 'a b'`.", ["reader retry"]),
    ],
)
def test_advice_that_arrives_as_text_becomes_steps_and_keeps_its_words(said, commands):
    steps = steps_of(said)
    assert [step.command for step in steps] == commands
    assert as_sentences(steps, in_shell()) == said
