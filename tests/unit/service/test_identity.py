"""The digests of a replica, computed in new processes with real files."""

import json
import subprocess
import sys

import pytest

MACHINE = "import rates\nfrom support.machines.bank import Till\nclass Own(Till): pass\n"
PRINT = """
import sys
from sequencer.service._identity import Identity
from sequencer.service.program import ReplicaCode
print(*Identity.of(ReplicaCode.load(["own:Own"], previous=sys.argv[1:]).machines))
"""


def test_code_and_environment_follow_their_files_and_not_the_previous_version(tmp_path, request):
    for name, text in {"new/own.py": MACHINE, "old/own.py": MACHINE, "library/rates.py": ""}.items():
        (tmp_path / name).parent.mkdir()
        (tmp_path / name).write_text(text)

    def digests(*previous):
        paths = {"PYTHONPATH": f"{tmp_path}/library:{request.config.rootpath}/tests"}
        return subprocess.check_output(
            [sys.executable, "-c", PRINT, *previous], cwd=tmp_path / "new", env=paths
        ).split()

    def changes(*previous):
        return [one != other for one, other in zip(first, digests(*previous), strict=True)]

    first = digests()
    assert changes(f"1={tmp_path}/old") == [False, True, False]
    (tmp_path / "new/own.py").write_text(MACHINE + "FEE = 1\n")
    assert changes() == [False, True, True]
    (tmp_path / "library/rates.py").write_text("RATE = 2\n")
    assert changes() == [True, True, True]


def test_the_build_with_previous_code_follows_all_that_this_code_imports(tmp_path, request):
    late = "from support.machines.bank import Till\nclass Own(Till):\n    def fee(self):\n        import rules.fees\n"
    (tmp_path / "old/rules").mkdir(parents=True)
    for name in ("own.py", "old/own.py"):
        (tmp_path / name).write_text(late)
    program = """
from sequencer.service._identity import Build
from sequencer.service.program import ReplicaCode
code = ReplicaCode.load(["own:Own"], previous=["1=old"])
print(*map(Build.of(code.machines, code.previous).running, (1, 2)))
"""

    def builds_after(name, text):
        (tmp_path / "old" / name).write_text(text)
        paths = {"PYTHONPATH": f"{request.config.rootpath}/tests", "PYTHONDONTWRITEBYTECODE": "1"}
        return subprocess.check_output([sys.executable, "-c", program], cwd=tmp_path, env=paths).split()

    first = builds_after("rules/fees.py", "FEE = 1\n")
    assert builds_after("unused.py", "FEE = 3\n") == first
    changed = [first, builds_after("rules/fees.py", "FEE = 2\n"), builds_after("own.py", late + "FEE = 4\n")]
    assert [len(set(one)) for one in zip(*changed, strict=True)] == [3, 1]


@pytest.mark.parametrize(
    "statement", ["import rules.fees", "from rules import fees", "from rules.fees import FEE"]
)
def test_a_module_that_only_a_handler_imports_is_part_of_the_code(tmp_path, request, statement):
    own = (
        f"from support.machines.bank import Till\nclass Own(Till):\n    def fee(self):\n        {statement}\n"
    )
    (tmp_path / "rules").mkdir()
    files = {"own.py": own, "rules/__init__.py": "", "rules/fees.py": "from .table import FEE\n"}
    for name, text in files.items():
        (tmp_path / name).write_text(text)

    def code_after(name, text):
        (tmp_path / name).write_text(text)
        paths = {"PYTHONPATH": f"{request.config.rootpath}/tests"}
        return subprocess.check_output([sys.executable, "-c", PRINT], cwd=tmp_path, env=paths).split()[2]

    first = code_after("rules/table.py", "FEE = 1\n")
    assert code_after("rules/unused.py", "FEE = 3\n") == first
    assert code_after("rules/table.py", "FEE = 2\n") != first


def run(tmp_path, request, program, files):
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(text)
    paths = {"PYTHONPATH": f"{tmp_path}/libs:{request.config.rootpath}/tests"}
    return subprocess.check_output([sys.executable, "-c", program], cwd=tmp_path / "src", env=paths).split()


LIBRARY = {
    "src/own.py": MACHINE,
    "libs/rates.py": "def fees():\n    import current, following\n    return current.FEE, following.FEE\n",
    "libs/current.py": "FEE = 1\n",
    "libs/following.py": "FEE = 2\n",
}


def test_late_imports_of_a_library_count_with_their_names(tmp_path, request):
    first = run(tmp_path, request, PRINT, LIBRARY)
    swapped = {"libs/current.py": "FEE = 2\n", "libs/following.py": "FEE = 1\n"}
    assert run(tmp_path, request, PRINT, swapped)[2] != first[2]


def test_a_running_replica_imports_the_code_of_its_start(tmp_path, request):
    program = """
from pathlib import Path
from sequencer.service._identity import pin_late_imports
from sequencer.service.program import ReplicaCode
pin_late_imports(ReplicaCode.load(["own:Own"]).machines)
Path("../libs/current.py").write_text("FEE = 500")
import rates
print(*rates.fees())
"""
    assert run(tmp_path, request, program, LIBRARY) == [b"1", b"2"]


def test_a_handler_finds_no_module_that_was_written_after_the_start(tmp_path, request):
    program = """
import importlib, time
from pathlib import Path
from sequencer.service._identity import pin_late_imports
from sequencer.service.program import ReplicaCode
from sequencer.state_machine import Kernel
machines = ReplicaCode.load(["own:Own"]).machines
pin_late_imports(machines)
began_s, added = time.time(), Path("added.py")
while not added.exists() or added.stat().st_ctime <= began_s:
    added.write_text("")
importlib.invalidate_caches()
for name in ("unchanged", "added"):
    try:
        Kernel(machines, service=1, version=1).with_engine(lambda _: importlib.import_module(name))
        print("found")
    except ModuleNotFoundError:
        print("missing")
"""
    assert run(tmp_path, request, program, LIBRARY | {"src/unchanged.py": ""}) == [b"found", b"missing"]


READING = """
import json, os, pathlib, tempfile
import library, rates
from support.machines.bank import Till
FEE = int(open("fee.txt").read())
LIMITS = [json.loads(one.read_text()) for one in pathlib.Path("limits").iterdir()]
RATE, MODE = os.environ["RA" + "TE"], os.getenv("MODE")
CAP, HOME, FOLDER = library.setting("CAP"), library.home(), tempfile.gettempdir()
open("written.txt", "a").close()
class Own(Till): pass
"""
READ_FILES = {
    "src/own.py": READING,
    "src/fee.txt": "0",
    "src/limits/eur.json": "1",
    "src/limits/usd.json": "2",
    "src/written.txt": "",
    "src/unread.txt": "",
    "libs/rates.py": "import os\nALL = {key: value for key, value in os.environ.items() if key.startswith('SHOP_')}\n",
    "site-packages/library.py": (
        "import os\nLEVEL = os.getenv('LEVEL')\nsetting = lambda name: os.getenv(name)\n"
        "home = lambda: os.getenv('HOSTNAME')\n"
    ),
}
BUILDS = """
import json, os, pathlib, sys
from sequencer.hosting.import_reads import reads_of
from sequencer.service._identity import Build, Identity
from sequencer.service.program import ReplicaCode
sys.path.append("../site-packages")
os.environ.update(RATE="secret-1", CAP="1", LEVEL="1", HOSTNAME="a", TMPDIR=".", SHOP_FEE="1", OTHER="1")
for change in json.loads(os.environ["CHANGES"]):
    if not (child := os.fork()):
        for name, value in change.items():
            pathlib.Path(name).write_text(value) if "." in name else os.environ.update({name: value})
        machines = ReplicaCode.load(["own:Own"]).machines
        assert "secret" not in repr(reads_of(sys.modules)) and type(os.environ) is os._Environ
        print(f"{Build.of(machines).own}/{Identity.of(machines).code}", flush=True)
        os._exit(0)
    assert os.waitpid(child, 0)[1] == 0
"""


def test_the_build_follows_the_files_and_variables_that_own_modules_read_at_their_import(tmp_path, request):
    harmless = [{}, *({name: "2"} for name in ("unread.txt", "written.txt", "LEVEL", "HOSTNAME", "OTHER"))]
    harmless.append({"TMPDIR": ".."})
    deciding = [{name: "7"} for name in ("RATE", "MODE", "CAP", "SHOP_FEE", "SHOP_NEW", "fee.txt")]
    deciding += [{"limits/eur.json": "2", "limits/usd.json": "1"}, {"limits/jpy.json": "1"}]
    program = f"import os; os.environ['CHANGES'] = {json.dumps(harmless + deciding)!r}\n{BUILDS}"
    found = [one.split(b"/") for one in run(tmp_path, request, program, READ_FILES)]
    for digests in zip(*found, strict=True):
        assert len(set(digests[: len(harmless)])) == 1
        assert len(set(digests)) == 1 + len(deciding)
