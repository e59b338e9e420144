"""The mutations of all kinds of histories fit the product, also after its code is moved and renamed."""

import ast
import builtins
import keyword
import os
import re
import shutil
import subprocess
import sys
from importlib import import_module
from pathlib import Path
from types import CodeType

import pytest
from life import planting
from life.fix.search import seeds_like
from life.fix.steps import VARIANTS, focused_seed
from life.planting import Mutation, always, borrow, insert, omit, replace, returns

TESTS = Path(planting.__file__).parents[1]
ALL = [item for table in planting.TABLES for item in import_module(table).MUTATIONS.items()]
WORD = re.compile(r"(?<!\\)\b[A-Za-z_]\w\w+")
FOREIGN = {*dir(builtins), "NOTES", ".append", ".get", ".setdefault", ".sleep", "msgspec", ".json", ".encode"}
"""Words of Python, of libraries and of `planting` that edits use."""


def test_each_marker_has_a_mutation_and_each_mutation_its_markers():
    wanted = [marker for name, fault in ALL for marker in fault.markers(name)]
    found = planting.product_markers()
    assert len(dict(ALL)) == len(ALL), "Two mutations have the same name: rename one."
    assert not found.keys() - wanted, (
        "Declare a mutation in tests/life, or delete the comment `# fault: NAME`."
    )
    assert not wanted - found.keys(), (
        "Put `# fault: NAME` back above its statement; `git log -S NAME` shows where it was. If the feature is gone, "
        "delete the mutation in tests/life."
    )


def test_each_mutation_can_be_planted():
    for name, _ in ALL:
        with planting.planted(name):
            pass


def words(code):
    """Return the names in some code, and its attributes and keywords with a dot before them."""
    nodes = list(ast.walk(ast.parse(code)))
    fields = {getattr(one, "attr", None) or getattr(one, "arg", None) for one in nodes} - {None}
    return {one.id for one in nodes if isinstance(one, ast.Name)} | {f".{one}" for one in fields}


def free_words(fault):
    """Return the words of a mutation's code that are neither matched by a pattern, nor its own, nor foreign."""
    known, free = set(FOREIGN), set()
    for edit in fault.edits:
        known |= words(edit.pattern) - {"_"}
        nodes = ast.walk(ast.parse(edit.code))
        own = {one.id for one in nodes if isinstance(one, ast.Name) and isinstance(one.ctx, ast.Store)}
        free |= words(edit.code) - known - own | set(re.findall(r"\bsequencer\w*", edit.code))
    return free


def test_no_edit_uses_a_name_of_the_product():
    found = {name: free for name, fault in ALL if (free := free_words(fault))}
    assert not found, "Match these words with a pattern, or borrow them from another statement."
    assert free_words(Mutation(replace("a.b", "a.b(self, a.c, d=1)"))) == {"self", ".c", ".d"}


def renamed(source, names):
    """Put a prefix before these words, except in markers."""
    return "\n".join(
        line
        if planting.MARKER.fullmatch(line)
        else WORD.sub(lambda it: "_x" * (it[0] in names) + it[0], line)
        for line in source.split("\n")
    )


def bytecode(code):
    return code.co_code, [bytecode(one) for one in code.co_consts if isinstance(one, CodeType)]


def test_each_mutation_gives_the_same_bytecode_after_a_move_and_a_change_of_all_names(tmp_path):
    places = planting.product_markers()
    for number, file in enumerate({one.file for (one,) in places.values()}):
        source = file.read_text("utf-8")
        names = {one for one in WORD.findall(source) if not one.startswith("__")}
        names -= {*keyword.kwlist, *keyword.softkwlist, *(one.lstrip(".") for one in FOREIGN)}
        (tmp_path / f"moved_{number}.py").write_text("\n\n" + renamed(source, names), "utf-8")
    moved = planting.find_markers(tmp_path)
    for name, fault in ALL:
        before, after = (planting.mutate(name, fault, one) for one in (places, moved))
        assert before.keys().isdisjoint(after)
        assert list(map(bytecode, before.values())) == list(map(bytecode, after.values())), name


def locals_of(source):
    """Return the local variables of a module that share their name with nothing else in it."""
    nodes = list(ast.walk(ast.parse(source)))
    functions = [one for one in nodes if isinstance(one, ast.FunctionDef | ast.AsyncFunctionDef)]
    stored = (one for function in functions for one in ast.walk(function) if isinstance(one, ast.Name))
    others = (
        getattr(one, field, None) for one in nodes for field in ("attr", "arg", "name", "module", "value")
    )
    taken = {word for one in others if isinstance(one, str) and " " not in one for word in WORD.findall(one)}
    return {one.id for one in stored if isinstance(one.ctx, ast.Store)} - taken


def test_the_histories_find_the_same_faults_in_a_renamed_copy_of_the_product(tmp_path):
    names = ["cursor-moves-before-the-effect", "first-of-the-batch-is-blamed", "timeout-gives-no-result"]
    markers = [marker for name in names for marker in planting.mutation(name).markers(name)]
    marked = {planting.product_markers()[marker][0].file for marker in markers}
    # The private modules, classes, functions and attributes, unless the tests use them.
    private = {word for file in marked for word in WORD.findall(f"{file.stem} {file.read_text('utf-8')}")}
    private = {one for one in private if re.match("_[A-Za-z]", one)}
    for file in (*TESTS.glob("life/edges/*.py"), *TESTS.glob("life/readers/*.py")):
        private -= set(WORD.findall(file.read_text("utf-8")))
    package = planting.product_folders()[0]
    shutil.copytree(
        package, tmp_path / package.name, copy_function=os.symlink, ignore=lambda *_: ["__pycache__"]
    )
    for file in package.rglob("*.py"):
        source, path = file.read_text("utf-8"), file.relative_to(package.parent)
        (tmp_path / path).unlink()
        (copy := tmp_path / renamed(str(path), private)).parent.mkdir(parents=True, exist_ok=True)
        copy.write_text(renamed(source, private | locals_of(source) if file in marked else private), "utf-8")
    assert not any((tmp_path / file.relative_to(package.parent)).exists() for file in marked)

    script = (
        "import sys, sequencer; from life.planting import hunt; print(sequencer.__file__)\n"
        "for name in sys.argv[1:]: found = hunt('life.readers', name); print(found.seed, found.broken, found.log)"
    )
    environment = os.environ | {"PYTHONPATH": os.pathsep.join(map(str, (tmp_path, TESTS, TESTS.parent)))}
    printed = subprocess.check_output([sys.executable, "-c", script, *names], env=environment, text=True)
    origin, *outcomes = printed.splitlines()
    assert Path(origin).is_relative_to(tmp_path)
    here = [planting.hunt("life.readers", name) for name in names]
    assert outcomes == [f"{one.seed} {one.broken} {one.log}" for one in here]


SAMPLE = """
class Till:
    limit = 10

    # fault: def
    @staticmethod
    def pay(cents, is_vip):
        # fault: if
        if cents < 0 or not (cents < Till.limit or is_vip):
            # fault: inner, two/1
            return max(-1, -Till.limit)
        # fault: fee, two/2
        cents += min(cents, 3) * min(cents, cents)
        return cents
"""


def paid(folder, name, *edits):
    """Return the result of the sample for 20 cents with a mutation, for a usual customer and for another one."""
    (folder / "sample.py").write_text(SAMPLE)
    exec(SAMPLE, module := {})  # noqa: S102  # the sample above
    pay = module["Till"].pay
    (pay.__code__,) = planting.mutate(name, Mutation(*edits), planting.find_markers(folder)).values()
    return pay(20, False), pay(20, True)


@pytest.mark.parametrize(
    ("name", "edits", "results"),
    [
        ("def", [returns(7)], (7, 7)),
        ("fee", [returns(7)], (-1, 7)),
        ("fee", [omit()], (-1, 20)),
        ("fee", [always(1)], (-1, 21)),
        ("if", [always(False)], (80, 80)),
        ("if", [always(False, 2, 2)], (-1, -1)),
        ("if", [replace("a < b.c", "a > b.c")], (80, 80)),
        ("fee", [replace("f(a, a)", "f(a, 1)")], (-1, 23)),
        ("fee", [insert("a = 1", "_(a, 3)")], (-1, 2)),
        ("two", [borrow("_(-1, -b)"), replace("a += _", "a += b")], (-1, 30)),
    ],
)
def test_an_edit_has_its_effect(tmp_path, name, edits, results):
    assert paid(tmp_path, name, *edits) == results


@pytest.mark.parametrize(
    ("name", "edit", "advice"),
    [
        ("fee", replace("f(a, b)", "a"), "sample.py:13: .* matches 2 parts"),
        ("if", replace("f(a, b)", "a"), "matches 0 parts"),
        ("if", always(True, 3), "no operand 3"),
        ("def", always(True), "no condition"),
        ("lost", omit(), "0 comments `# fault: lost`"),
    ],
)
def test_an_edit_that_does_not_fit_is_refused(tmp_path, name, edit, advice):
    with pytest.raises(AssertionError, match=advice):
        paid(tmp_path, name, edit)


def test_the_search_for_a_fault_of_fix_stays_within_its_focused_history():
    assert list(seeds_like(focused_seed("lease", 4))) == [
        focused_seed("lease", one) for one in range(VARIANTS)
    ]
