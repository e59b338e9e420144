"""The supervision of a real process of `sequencer dev`."""

from sequencer.local._restarts import SupervisedProcess
from sequencer.local.processes import Process


def test_a_late_supervisor_gets_all_lines_of_this_run_and_none_of_the_last(tmp_path):
    log = tmp_path / "program.log"
    log.write_text("an earlier run\n")
    process = Process("program", ["base64", "-e", __file__], log)
    assert process.wait() == 0
    assert SupervisedProcess(process).new_lines() == log.read_text().splitlines()[1:] != []
