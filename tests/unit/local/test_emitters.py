"""Which messages `sequencer dev` leaves to other services, judged by the source files of the project."""

from pathlib import Path

import pytest
from sequencer.local.project import emitters, project_files


@pytest.mark.parametrize(
    ("name", "source", "is_emitted"),
    [
        ("book.py", "class Book:\n def on(s, ctx): ctx.emit(msgs.Filled(1))", True),
        ("a/b/book.py", "class Book:\n def on(s): raise Reject(Filled(1))", True),
        ("book.py", "from msgs import Filled as F\ndef fill(ctx): ctx.emit(F(1))", True),
        ("book.py", "class Book:\n def make(s): return Filled(1)\n def on(s, c): c.emit(s.make())", True),
        (
            "cash.py",
            "class Cash:\n @handles(Filled)\n def on(s, c): s.last = Filled(0); c.emit(Held())",
            False,
        ),
        ("book.py", "def make(): return Filled(1)\nclass Book:\n def on(s, c): c.emit(make())", True),
        ("book.py", "class Book:\n def on(s, c): c.emit(rules.fill(1))", True),
        ("book.py", "class Book:\n def on(s, c): c.emit(Filled.of(1))", True),
        ("book.py", "class Book:\n def on(s, c): c.emit(Matcher().cross())", True),
        ("book.py", "DONE = Filled(0)\nclass Book:\n def on(s, c): c.emit(DONE)", True),
        ("cash.py", "class Cash:\n @handles(Filled)\n def on(s, c): c.emit(Held(rules.fill(1)))", False),
        ("book.py", "class Book:\n @handles(Filled)\n def on(s, c): it = Filled(1); c.emit(it)", True),
        ("pay.py", "def main(): call(Filled(1))\nclass Cash:\n def on(s, c): c.emit(Held())", False),
        ("door.py", "class Door:\n def on(s): s.publish(Filled(1))  # emit", False),
        ("test_book.py", "def fake(ctx): ctx.emit(Filled(1))", False),
        ("venv/book.py", "def fill(ctx): ctx.emit(Filled(1))", False),
        ("broken.py", "def fill(ctx): ctx.emit(Filled(1)", True),
        ("broken.py", "class Cash:\n @handles(msgs.Filled)\n def on(s, c): c.emit(Held(Filled(1)", False),
    ],
)
def test_an_emitter_is_found_without_an_import(tmp_path, monkeypatch, name, source, is_emitted):
    monkeypatch.chdir(tmp_path)
    rules = (
        "def fill(n): return fill(n - 1) if n else Matcher()\nclass Matcher:\n def cross(s): return Filled(1)"
    )
    for file, text in {name: source, "rules.py": rules, "venv/pyvenv.cfg": ""}.items():
        Path(file).parent.mkdir(parents=True, exist_ok=True)
        Path(file).write_text(text)
    Path("loop").symlink_to(".")
    Path("dangling.py").symlink_to("nowhere")
    files = [one for one in project_files(()) if one.is_relative_to(Path.cwd())]
    assert ("Filled" in emitters(files)) == is_emitted
