"""No decision reads a sentence, except through the one table of wordings in each distribution.

Input: the source of both distributions. The search finds comparisons, methods of strings and patterns whose operand is
prose, as a literal or as a constant of any module.
"""

import ast
import re
from pathlib import Path

import msgspec
import pytest
from reference.command_tree import PROGRAM, commands
from sequencer import _wordings
from sequencer.node.service_status import ConnectedReplica, Halt, HaltCode
from sequencer_operator.node_answers import halt_of
from sequencer_operator.plan import wordings

ROOT = Path(__file__).parents[2]
TABLES = {
    ROOT / "node/python/sequencer": _wordings,
    ROOT / "operator/sequencer_operator": wordings,
}
FOREIGN = {
    "the Python runtime": {
        "_text/_text_files.py",
        "cli/json_messages.py",
        "fix/testing/_strict.py",
        "hosting/loading.py",
    },
    "msgspec": {"node/config_file.py", "state_machine/_codec/_field_types.py"},
    "OpenSSL": {"_system/_tls.py"},
    "PostgreSQL": {"connectors/sql/_postgres.py"},
    "object stores": {"object_store/_bucket_errors.py"},
    "Kubernetes": {"kubernetes/_calls.py", "observe/events.py"},
}
"""Modules that read the messages of other software, which has no codes for them."""
NO_SENTENCES = {
    "catalogue/values.py",
    "connectors/sql/_translation/_queries.py",
    "connectors/sql/_translation/_typing.py",
    "local/payments/test_payments.py",
    "local/template/test_ledger.py",
}
"""Modules that compare a name of several words: a field in a refusal, a keyword of SQL, or a value in an example."""
NAMES = {
    *("_SKIPS", "_SOURCE", "DISPUTED_ANSWERS", "REWRITTEN", "IF_ASSIGNED"),
    *("EXECUTOR_THREAD", "_MARK", "_EXEMPTION", "UNKNOWN_HOLDER", "_PREFIX"),
}
"""Constants of several words that are names: of losses and attributes, and of marks within a process."""

_PROSE = re.compile(
    r"(?<!\\)[A-Za-z]{2}[,:;]? [a-z]{2}|^[a-z]{4,}: $|^\(?[A-Za-z]{4,} \{\}|`(sequencer|kubectl) "
)
_COMMANDS = {one.path for one in commands(PROGRAM)}
_WORD = re.compile(r"[A-Za-z ]{3,}")
_SENTENCE_NAME = re.compile(r"\b(why|message|reason|trouble|said|advice|purpose|str\(error\))$")
_METHODS = {
    *("startswith", "endswith", "removeprefix", "removesuffix", "partition", "rpartition"),
    *("split", "rsplit", "replace", "find", "index", "count"),
}


def literals(node, constants):
    """Yield the strings that an operand stands for. A computed part is `{}`."""
    match node:
        case ast.Constant(value=str(text)):
            yield text
        case ast.Constant(value=bytes(text)):
            yield text.decode("latin-1")
        case ast.JoinedStr(values=parts):
            yield "".join(
                next(
                    literals(
                        getattr(one, "value", one) if isinstance(one, ast.FormattedValue) else one, constants
                    ),
                    "{}",
                )
                for one in parts
            )
        case ast.Tuple(elts=parts) | ast.Set(elts=parts) | ast.List(elts=parts):
            yield from (text for one in parts for text in literals(one, constants))
        case ast.Name(id=name) if name not in NAMES:
            yield from constants.get(name, ())


def constants_of(tree, known):
    found = dict(known)
    for node in tree.body:
        if isinstance(node, ast.Assign | ast.AnnAssign) and node.value is not None:
            target = node.target if isinstance(node, ast.AnnAssign) else node.targets[0]
            found[ast.unparse(target)] = list(literals(node.value, found))
    return found


def readers_of_prose(tree, shared=()):
    """Yield the expressions of a module that read prose; `shared` has the constants of other modules."""
    nodes = list(ast.walk(tree))
    imported = {one.name for node in nodes if isinstance(node, ast.ImportFrom) for one in node.names}
    constants = constants_of(tree, {name: shared[name] for name in imported if name in shared})
    for node in nodes:
        pattern, operands = _PROSE, []
        match node:
            case ast.Compare(left=left, ops=[ast.In() | ast.NotIn()], comparators=[right]):
                pattern, operands = _WORD if _SENTENCE_NAME.search(ast.unparse(right)) else _PROSE, [left]
            case ast.GeneratorExp(elt=ast.Compare(left=ast.Name(id=name), ops=[ast.In()]), generators=loops):
                operands = [one.iter for one in loops if ast.unparse(one.target) == name]
            case ast.Compare(left=left, ops=[ast.Eq() | ast.NotEq()], comparators=[right]):
                operands = [left, right]
            case ast.Call(func=ast.Attribute(value=owner, attr=method), args=[first, *_]):
                operands = [first] if method in _METHODS or ast.unparse(owner) == "re" else []
        texts = (text for one in operands for text in literals(one, constants))
        if any(pattern.search(text) and not is_command(text) for text in texts):
            yield node


def is_command(text):

    return text in _COMMANDS


def modules(package):
    paths = sorted(package.rglob("*.py"))
    return {
        path.relative_to(package).as_posix(): ast.parse(path.read_text(encoding="utf-8")) for path in paths
    }


@pytest.mark.parametrize(
    "source",
    [
        'if "contains no log" in member.reason: ...',
        'if "TLS" in message: ...',
        'any(part in step for part in ("it waits for", "has not closed"))',
        'if b"ready: " in log.read_bytes(): ...',
        'NO_SKIP: Final = "a skip does not help"\nreason.startswith(NO_SKIP)',
        "from other import SHARED\nall(SHARED in one for one in unmet)",
        "from other import SHARED\nwhy != SHARED",
        'text.startswith(f"Member {member} ")',
        'text.partition("; fix the code")',
        're.compile(r"`(sequencer [^`]+)`|no way back")',
    ],
)
def test_the_search_finds_a_decision_by_prose(source):
    assert list(readers_of_prose(ast.parse(source), {"SHARED": ["it has not compared the state yet"]}))


@pytest.mark.parametrize("package", TABLES, ids=lambda package: package.name)
def test_only_the_table_reads_sentences(package):
    trees = modules(package)
    shared = {
        name: texts for tree in trees.values() for name, texts in constants_of(tree, {}).items() if texts
    }
    excused = NO_SENTENCES.union(*FOREIGN.values())
    found = [
        f"{name}:{node.lineno}: {ast.unparse(node)}"
        for name, tree in trees.items()
        if name not in excused
        for node in readers_of_prose(tree, shared)
    ]
    assert not found, "decide by a code or a field:\n" + "\n".join(found)


@pytest.mark.parametrize("package", TABLES, ids=lambda package: package.name)
def test_each_row_of_the_table_is_needed(package):
    source = " ".join(path.read_text(encoding="utf-8") for path in package.rglob("*.py"))
    assert set(re.findall(r"\bWording\.([A-Z_]+)", source)) == TABLES[package].Wording.__members__.keys()


def decisions(reason, halt=None):
    """Return whether a skip helps and whether replicas differ, if both distributions agree."""
    replica = ConnectedReplica(replica=1, is_active=True, halted_at=80, reason=reason, halt=halt)
    code = halt_of(msgspec.to_builtins(replica)).code
    assert (code != "input_failed", code == "state_disputed") == (
        replica.needs_other_code,
        replica.is_disputed,
    )
    return not replica.needs_other_code, replica.is_disputed


@pytest.mark.parametrize("reason", [_wordings.NO_SKIP, _wordings.DISPUTED, _wordings.STILL_RUN, "KeyError"])
def test_both_distributions_read_the_sentence_of_a_halt_only_if_it_has_no_code(reason):
    assert decisions(f"{reason}: more") == (reason == "KeyError", reason == _wordings.DISPUTED)
    for code in (*HaltCode, "of_a_later_release"):
        found = decisions(reason, Halt(position=80, code=code, cause=""))
        assert found == (code == HaltCode.INPUT_FAILED, code == HaltCode.STATE_DISPUTED)
