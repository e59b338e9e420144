"""The stepped cluster itself: its clock, its faults, and the programs that it runs.

Input: real clients, and small functions as programs. Checked: each fault has the effect that it has on real processes.
"""

import gc

import pytest
from sequencer.errors import LogFullError, UnavailableError
from sequencer.types import FrameKind
from support.stepped.cluster import ADDRESS, ADMIN_ADDRESS, SteppedCluster
from support.stepped.requester import Requester
from support.stepped.scheduler import ProgramFailedError

DAY_S = 86_400


@pytest.fixture
def cluster():
    return SteppedCluster()


def payloads(cluster):
    return [frame.payload for frame in cluster.log.frames(kind=FrameKind.MESSAGE)]


def read(cluster, start):
    """Return the log from a position to its present end, as a subscriber gets it, or why the subscription ends."""
    client, data, end = cluster.connect(), b"", cluster.log.end
    client.subscribe(start)
    while start + len(data) < end:
        for event in client.poll(None):
            if event[0] == "subscription_ended":
                return event[1:]
            data += event[4] if event[0] == "frames" else b""
    return data


@pytest.mark.parametrize("fault", ["cut_connections", "start_node"])
@pytest.mark.parametrize("is_admitted", [False, True])
def test_a_message_is_admitted_once_although_it_or_its_answer_is_lost(cluster, fault, is_admitted):
    cluster.requester.publish(b"first")
    client = cluster.requester.client
    client.publish(b"second")
    cluster.pause_node()
    assert client.poll(0) == []
    cluster.pause_node(is_paused=False)
    if is_admitted:
        cluster.run(0)
    assert (b"second" in payloads(cluster)) == is_admitted
    getattr(cluster, fault)()
    cluster.requester.next_event("admitted")
    cluster.requester.publish(b"third")
    assert payloads(cluster) == [b"first", b"second", b"third"]
    assert cluster.status().term == (2 if fault == "start_node" else 1)


def test_a_subscriber_reads_more_than_a_connection_holds_but_nothing_that_is_trimmed(cluster):
    for _ in range(8):
        floor = cluster.end_segment()
    assert read(cluster, 0) == cluster.log.data
    assert read(cluster, 8)[0] == "no_such_position"
    start = cluster.trim(floor)
    cluster.start_node()
    assert read(cluster, 0) == ("trimmed", start)
    assert read(cluster, start) == cluster.log.data[start:]


def test_a_jump_of_a_year_moves_the_clock_of_the_log_and_expires_sessions(cluster):
    cluster.requester.publish(b"before")
    cluster.jump(365 * DAY_S)
    cluster.run(1)
    assert len(cluster.log.frames(kind=FrameKind.SESSION_CLOSE)) == 1
    cluster.requester.publish(b"after")
    before, after = cluster.log.frames(kind=FrameKind.MESSAGE)
    assert (after.timestamp_ns - before.timestamp_ns) / 1e9 == pytest.approx(365 * DAY_S + 1, abs=0.5)
    assert after.timestamp_ns / 1e9 == pytest.approx(cluster.environment.clock.time(), abs=0.01)


def test_a_full_disk_refuses_messages_until_it_has_room(cluster):
    cluster.node.set_free_bytes(0)
    cluster.run(0.1)
    with pytest.raises(LogFullError):
        cluster.requester.publish(b"refused")
    cluster.node.set_free_bytes(None)
    cluster.run(0.1)
    cluster.requester.publish(b"admitted")
    assert payloads(cluster) == [b"admitted"]


def test_the_first_status_of_a_node_knows_its_free_space(cluster):
    cluster.node.start()
    disk = cluster.status().disk
    assert disk.free_bytes and not disk.is_filling


def test_the_admin_endpoint_times_out_while_the_node_is_paused_and_refuses_while_it_is_down(cluster):
    clock, transport = cluster.environment.clock, cluster.environment.transport
    url = f"http://{ADMIN_ADDRESS}/readyz"
    cluster.pause_node()
    began_s = clock.monotonic()
    with pytest.raises(UnavailableError) as raised:
        transport.request("GET", url, timeout_s=3)
    assert isinstance(raised.value.__cause__, TimeoutError)
    assert clock.monotonic() - began_s == pytest.approx(3, abs=0.01)
    cluster.kill_node()
    with pytest.raises(UnavailableError) as raised:
        transport.request("GET", url)
    assert isinstance(raised.value.__cause__, ConnectionRefusedError)
    cluster.start_node()
    assert transport.request("GET", url).status == 200


def test_programs_run_while_others_wait_until_they_are_paused_or_killed(cluster):
    programs = {name: cluster.program() for name in ("a", "b")}
    for name, program in programs.items():
        requester = Requester(
            program.environment.transport.connect(cluster.connection.cluster, [ADDRESS]), name
        )
        program.run(lambda one=requester, name=name: one.publish(name.encode()))

    def publishers():
        count = len(payloads(cluster))
        cluster.environment.clock.sleep(0.01)
        return set(payloads(cluster)[count:])

    assert publishers() == {b"a", b"b"}
    programs["a"].is_paused = True
    assert (publishers(), cluster.status().connections) == ({b"b"}, 2)
    programs["a"].is_paused = False
    programs["b"].kill()
    assert (publishers(), cluster.status().connections) == ({b"a"}, 1)


def test_the_garbage_collector_closes_no_connection(cluster):
    program = cluster.program()
    cycle = [Requester(program.environment.transport.connect(cluster.connection.cluster, [ADDRESS]), "a")]
    cycle[0].publish(b"a")
    cycle.append(cycle)
    del cycle
    gc.collect()
    cluster.run(0.1)
    assert cluster.status().connections == 1
    program.kill()
    cluster.run(0.1)
    assert cluster.status().connections == 0


def test_a_program_keeps_only_a_few_of_the_clients_that_it_has_dropped(cluster):
    program = cluster.program()
    kept = program.environment.transport.connect(cluster.connection.cluster, [ADDRESS])
    for _ in range(40):
        program.environment.transport.connect(cluster.connection.cluster, [ADDRESS])
    assert len(program.clients) == 10
    Requester(kept, "kept").publish(b"still open")


def test_tasks_run_only_in_rounds_or_when_their_result_is_needed(cluster):
    program, done = cluster.program(), []
    executor = program.environment.executor("tasks", 1)
    first, second, third = (executor.submit(done.append, number) for number in range(3))
    assert not first.done()
    second.result()
    assert done == [0, 1]
    cluster.run_until(third.done)
    assert isinstance(executor.submit(lambda: 1 / 0).exception(), ZeroDivisionError)
    executor.submit(done.append, 3)
    program.kill()
    cluster.run(1)
    assert done == [0, 1, 2]


@pytest.mark.parametrize("seed", range(4))
def test_a_turn_may_wait_for_a_task_that_sleeps(seed):
    cluster = SteppedCluster(seed)
    program, slept = cluster.program(), []
    task = program.environment.executor("tasks", 1).submit(program.environment.clock.sleep, 1)
    program.run(lambda: slept.append(task.result()))
    cluster.run_until(lambda: slept)


def test_the_error_of_a_program_fails_the_test_unless_it_is_expected(cluster):
    expected = cluster.program()
    expected.run(lambda: 1 / 0, may_fail=True)
    cluster.run(1)
    assert isinstance(expected.error, ZeroDivisionError)
    cluster.program().run(lambda: 1 / 0)
    for _ in range(2):
        with pytest.raises(ProgramFailedError, match="ZeroDivisionError"):
            cluster.run(1)


def test_a_condition_that_never_holds_fails_the_test(cluster):
    with pytest.raises(AssertionError, match="false after 5 s"):
        cluster.run_until(lambda: False, 5)


def test_a_disk_image_brings_back_the_log_of_its_time(cluster):
    start = cluster.trim()
    cluster.requester.publish(b"kept")
    image = cluster.disk_image()
    cluster.requester.publish(b"lost")
    cluster.put_disk(image)
    Requester(cluster.connect(), "other").publish(b"new")
    assert payloads(cluster)[-2:] == [b"kept", b"new"]
    assert (cluster.log.frames()[0].at, read(cluster, start)) == (start, cluster.log.data)
