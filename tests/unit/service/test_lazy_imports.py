"""A module that a service imports lazily counts like any other: for its digest, its previous version and the linter."""

import subprocess
import sys

import pytest

SHOP = """
{statement}
import msgspec
from sequencer.state_machine import Context, StateMachine, handles, message
lazy import json.tool

@message(schema=101)
class Pay(msgspec.Struct, frozen=True):
    cents: int

@message(schema=102)
class Paid(msgspec.Struct, frozen=True):
    fee: str

class Shop(StateMachine):
    @handles(Pay)
    def pay(self, pay: Pay, ctx: Context) -> None:
        ctx.emit(Paid(str({fee})))
"""
RUN = """
import sys, shop
from sequencer.service._identity import code_digest
from sequencer.service.machine_loader import load_python_machines
from sequencer.service.previous_code import load_previous
from sequencer.testing import MemoryLog

def fee(cls):
    log = MemoryLog()
    service = log.start(cls)
    log.publish(shop.Pay(1000))
    return service.outputs[0].fee
"""
FORMS = {
    "lazy import prices.rates": "prices.rates.FEE",
    "import prices\nlazy import prices.rates": "prices.rates.FEE",
    "lazy import prices.rates as rates": "rates.FEE",
    "lazy from prices import rates": "rates.FEE",
    "lazy from prices import fee": "fee",
    "lazy from prices.rates import FEE": "FEE",
    "__lazy_modules__ = ['prices.rates']\nfrom prices.rates import FEE": "FEE",
}


@pytest.fixture(params=FORMS)
def project(request, tmp_path):
    def write(name, fee):
        (tmp_path / name / "prices").mkdir(parents=True)
        (tmp_path / name / "prices/__init__.py").write_text(
            "lazy from .fee import fee\nlazy from .optional import X\n"
        )
        (tmp_path / name / "prices/fee.py").write_text("from prices.rates import FEE as fee\n")
        # Each of the two modules imports the other.
        (tmp_path / name / "prices/rates.py").write_text(f"from shop import Pay\n{fee}\n")
        (tmp_path / name / "shop.py").write_text(
            SHOP.format(statement=request.param, fee=FORMS[request.param])
        )
        return tmp_path / name

    return write


def python(folder, *words):
    return subprocess.run(
        [sys.executable, "-B", *words], cwd=folder, capture_output=True, text=True, check=False
    )


def printed(folder, code):
    done = python(folder, "-c", RUN + code)
    assert done.returncode == 0, done.stderr
    return done.stdout.split()


def test_each_version_has_its_own_module_and_its_own_digest(project):
    old, new = project("old", "FEE = 10"), project("new", "FEE = 100")
    digest = "print(code_digest(load_python_machines(['shop:Shop'])), 'json.tool' in sys.modules)\n"
    both = "print(fee(shop.Shop), fee(*load_previous(['1=../old'], ['shop:Shop'])[1]), fee(shop.Shop))"
    before, after = printed(old, digest), printed(new, digest + both)
    assert before[0] != after[0]
    assert after[1:] == ["False", "100", "10", "100"]


def test_its_top_level_runs_before_the_first_handler(project):
    folder = project("new", "from decimal import Decimal\nFEE = Decimal(1) / 3")
    assert printed(folder, "print(fee(shop.Shop))") == ["0." + "3" * 28]


def test_the_linter_reads_it(project):
    folder = project("new", "import time\nFEE = 1\ndef late():\n    return time.time()")
    done = python(folder, "-m", "sequencer.cli", "lint", "shop:Shop")
    assert done.returncode == 1 and "rates.py:5" in done.stdout
