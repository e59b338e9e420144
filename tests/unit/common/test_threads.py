"""The default executor of an environment, and work that recurs on an executor."""

import subprocess
import sys
import threading

from sequencer.environment import SYSTEM
from sequencer.hosting.recurring import RecurringTask
from support.environment import ManualClock, immediate
from support.expected import expect_error

WAIT_S = 60


def test_one_thread_keeps_the_order_and_survives_an_error():
    done = []
    with SYSTEM.executor("test", 1) as executor:
        failed = executor.submit(lambda: 1 / 0)
        for number in range(100):
            executor.submit(done.append, number)
    assert done == list(range(100))
    assert isinstance(failed.exception(), ZeroDivisionError)
    with expect_error(RuntimeError):
        executor.submit(print)


def test_as_many_tasks_run_at_once_as_are_allowed():
    all_here, release = threading.Barrier(3), threading.Event()
    executor = SYSTEM.executor("test", 2)
    running = [executor.submit(lambda: (all_here.wait(WAIT_S), release.wait(WAIT_S))) for _ in range(2)]
    queued = executor.submit(print)
    all_here.wait(WAIT_S)
    executor.shutdown(wait=False, cancel_futures=True)
    release.set()
    assert queued.cancelled() and all(one.result(WAIT_S)[1] for one in running)


def test_a_task_that_hangs_does_not_keep_the_process_alive():
    program = "import threading, sequencer.environment as e; e.SYSTEM.executor('a', 1).submit(threading.Event().wait)"
    subprocess.run([sys.executable, "-c", program], check=True, timeout=WAIT_S)


def test_recurring_work_pauses_from_its_end_on_unless_it_is_woken():
    clock, began = ManualClock(), []

    def work():
        began.append(clock.now_s - start_s)
        clock.sleep(2)
        return 3

    start_s, task = clock.now_s, RecurringTask("test", work, immediate(clock))
    while len(began) < 2:
        task.turn()
        clock.sleep(1)
    task.wake()
    task.turn()
    assert began == [0, 5, 8]


def test_a_command_ends_without_the_shutdown_of_the_interpreter_while_a_task_runs():
    program = """
import atexit, threading
from sequencer._system._stop_requests import end_process
from sequencer.environment import SYSTEM

atexit.register(print, "shutdown")
SYSTEM.executor("store", 1).submit(threading.Event().wait)
print("result")
end_process(3)
"""
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, check=False, timeout=WAIT_S)
    assert (done.returncode, done.stdout) == (3, b"result\n")
