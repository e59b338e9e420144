"""Release 0.3.0 and this build read each other's forms, although this build writes long enums differently."""

import subprocess

from released.build import CURRENT

_PROGRAM = """
import enum, sys, msgspec
from sequencer.catalogue.classes import build_class
from sequencer.catalogue.compatibility import differences
from sequencer.catalogue.forms import describe, read_form

Code = enum.Enum("Code", {f"C{n}": f"C{n}" for n in range(200)})
Pay = msgspec.defstruct("Pay", [("codes", dict[Code, Code | None]), ("home", Code, Code.C1)])
for other in map(read_form, sys.argv[1:]):
    assert differences(other, describe(Pay)) == differences(describe(Pay), other) == []
    payload = msgspec.msgpack.encode(Pay({Code.C2: Code.C3}))
    assert msgspec.msgpack.encode(msgspec.msgpack.decode(payload, type=build_class(other))) == payload
    assert differences(describe(msgspec.defstruct("Pay", [("codes", dict[Code, str])])), other)
print(describe(Pay).to_text())
"""


def test_each_build_decodes_and_checks_with_the_forms_of_the_other(latest):
    def run(build, *forms):
        return subprocess.check_output([build.python, "-I", "-c", _PROGRAM, *forms], text=True).strip()

    ours = run(CURRENT)
    theirs = run(latest, ours)
    assert run(CURRENT, theirs) == ours
    assert len(ours) < 0.6 * len(theirs)
