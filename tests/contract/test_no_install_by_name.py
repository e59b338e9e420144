"""Nothing installs this project from a public index by its name.

There, `sequencer` is another project, and anybody may register the names of our distributions until they are published.
Input: every text file of the repository, the texts in its Python sources, and a project of `sequencer new`.
"""

import ast
import re
import subprocess
import tomllib
from pathlib import Path

import pytest
from support.processes.dev_cluster import sequencer

ROOT = Path(__file__).parents[2]
NAME = r"sequencer(?:[-_.](?:node|operator))?"
REQUIREMENT = re.compile(rf"{NAME}(\[[\w,]*\])?( ?[<>=!~@][=\d].*)?", re.IGNORECASE)
INSTALLER = re.compile(
    r"(?:\b(?:pip3?|pipx|uv|poetry|pdm|pipenv|conda|mamba|cargo)\b\W+(?:(?:pip|tool|-\S+)\W+)*"
    r"(?:install|add|download|inject|wheel)\b|\buvx\b|\bpipx run\b|\buv tool run\b|--with\b)([^`;&|\n]*)"
)
LISTED = re.compile(
    r"^#? *(?:dependencies|requires|install_requires) *= *(\[.*?\])$", re.MULTILINE | re.DOTALL
)
CRATE = re.compile(r'^sequencer[\w-]* = (?:"\d.*|\{(?!.*\b(?:path|git|workspace)\b).*\})$', re.MULTILINE)


def by_name(text, file=""):
    """Return the places in a text that would make an installer search an index for this project."""
    text = text.replace("\\\n", " ")
    found = CRATE.findall(text)
    for command in INSTALLER.finditer(text):
        # `NAME @ URL` names its source.
        words = re.sub(r"\S+ @ \S+", "", command[1]).split()
        found += [command[0] for word in words if REQUIREMENT.fullmatch(word.strip("\"',.()").rstrip("\"'"))]
    listed = [one for array in LISTED.findall(text) for one in re.findall(r'"(.*?)"', array)]
    if file.endswith("pyproject.toml"):
        sources = tomllib.loads(text).get("tool", {}).get("uv", {}).get("sources", {})
        listed = [one for one in listed if one not in sources]
    if re.search(r"requirements.*\.txt$", file):
        listed += [line.partition("#")[0].strip() for line in text.splitlines()]
    return found + [one for one in listed if REQUIREMENT.fullmatch(one)]


def in_file(path):
    text = path.read_bytes().decode(errors="replace")
    if not re.search("[Ss]equencer", text):
        return []
    if path.suffix == ".py" and "tests" not in path.parts and re.search(r"\b(pip|uvx?)\b", text):
        # A message may span several lines of the source.
        nodes = ast.walk(ast.parse(text))
        text = "\n".join([text, *(one.value for one in nodes if isinstance(getattr(one, "value", 0), str))])
    return [f"{path}: {one}" for one in by_name(text, path.name)]


@pytest.mark.parametrize(
    ("text", "file"),
    [
        ("pip install sequencer", ""),
        ("Run `python -m pip install -U pytest 'sequencer[arrow]'`.", ""),
        ('RUN python "$(echo pip-*.whl)/pip" install --no-index \\\n  sequencer-operator', ""),
        ('run(["pip", "install", "sequencer>=0.3"])', ""),
        ("uv pip install Sequencer==0.3.0", ""),
        ("uv add sequencer", ""),
        ("pip install 'sequencer_node[kafka]'", ""),
        ("uvx sequencer dev", ""),
        ("uv run --with sequencer pay.py", ""),
        ('[project]\ndependencies = [\n  "msgspec",\n  "sequencer[arrow]",\n]', "pyproject.toml"),
        ("msgspec\nsequencer==0.3.0  # the framework", "requirements.txt"),
        ('sequencer-service = "0.3"', ""),
    ],
)
def test_the_search_finds(text, file):
    assert by_name(text, file)


@pytest.mark.parametrize(
    "text",
    [
        "pip install dist/sequencer_node-*.whl && sequencer dev",
        'pip install "sequencer-node @ git+file:///path/to/sequencer#subdirectory=node"',
        "helm install sequencer charts/sequencer",
        'sequencer-service = { path = "../sequencer-service" }',
    ],
)
def test_the_search_allows(text):
    assert not by_name(text)


@pytest.fixture(scope="module")
def files():
    names = subprocess.check_output(["git", "ls-files", "-z"], cwd=ROOT, text=True).split("\0")
    # uv.lock names the source of each package.
    found = {ROOT / name for name in names if (ROOT / name).is_file()} - {Path(__file__), ROOT / "uv.lock"}
    assert ROOT / "README.md" in found
    return found


def test_no_file_of_the_repository_installs_by_name(files):
    assert not [found for path in files for found in in_file(path)]


def test_no_package_of_the_workspace_has_or_needs_the_foreign_name():
    locked = {one["name"]: one for one in tomllib.loads((ROOT / "uv.lock").read_text())["package"]}
    assert "sequencer" not in locked
    assert locked["sequencer-node"]["source"] == {"editable": "node"}
    assert locked["sequencer-operator"]["source"] == {"editable": "operator"}
    assert "sequencer-node" not in {one["name"] for one in locked["sequencer-operator"]["dependencies"]}


def test_no_instruction_and_no_module_relies_on_the_foreign_name(files):
    # The wheel has another name, and a lookup would find the foreign package if it is installed too.
    old = re.compile(
        rb"""\bsequencer-(?:\*|\d+\.)[\w.*-]*\.whl|\b(?:version|distribution)\(["']sequencer["']\)"""
    )
    shipped = [
        path
        for path in files
        if not {"tests", "decisions", "CHANGELOG.md"} & set(path.relative_to(ROOT).parts)
    ]
    assert not [path for path in shipped if old.search(path.read_bytes())]


def test_a_new_project_does_not_install_by_name(tmp_path):
    result = sequencer("new", tmp_path / "shop")
    files = [path for path in tmp_path.rglob("*") if path.is_file()]
    assert result.returncode == 0 and files
    assert not by_name(result.stdout + result.stderr) + [found for path in files for found in in_file(path)]
