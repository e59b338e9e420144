"""The verdicts on a model of queues: what is named, when, and what is not."""

import pytest
from sequencer.node.status import decode_status
from sequencer.performance import VerdictKind as Kind
from sequencer.performance._growth import find_growth
from support.expected import expect
from support.queue_model import BID, CANCEL, FOREIGN, FRAME_BYTES, GIB, STEP_S, Model, Replica


def busy_model(seed=0, rate=300, **options):
    model = Model(seed, **options)
    model.rates |= {BID: rate, CANCEL: 50, FOREIGN: 500}
    model.run(40)
    return model


def only(performance):
    (verdict,) = performance.verdicts
    return verdict


def state(performance):
    return performance.services[0].state


@pytest.mark.parametrize("seed", range(4))
def test_bursts_pauses_elections_and_restarts_give_no_verdict(seed):
    model = Model(seed, noise=0.2)
    rng = model.random
    while model.now_s < 400:
        model.rates = {
            BID: rng.choice((0, 1, 50, 600)),
            CANCEL: rng.choice((0, 5000)),
            FOREIGN: rng.choice((0, 9000)),
        }
        model.run(rng.randrange(10, 40))
        match rng.randrange(4):
            case 0:
                model.publish(BID, 1200)
            case 1:
                model.term += 1
            case 2:
                number = rng.choice((1, 2))
                model.replicas[number] = Replica(number, rng.randrange(10), run=model.steps)
    assert model.kinds() == set()


def test_a_quiet_service_is_not_behind_although_the_log_grows():
    model = Model()
    model.publish(BID)
    model.rates[FOREIGN] = 1000
    (service,) = model.run(30).services
    assert (service.state, service.behind_s, service.backlog) == ("ok", 0, 0)


@pytest.mark.parametrize("seed", range(5))
def test_a_handler_that_slows_to_half_its_speed_is_named_before_a_backlog(seed):
    model = busy_model(seed, rate=500)
    while not model.kinds():
        assert model.costs[BID] < 0.0018
        model.costs[BID] += 0.001 / 120
        model.run(2)
    verdict = only(model.performance)
    assert (verdict.kind, verdict.handler, verdict.is_critical) == (
        Kind.SLOWING_HANDLER,
        "Auctions.bid",
        False,
    )
    assert model.performance.services[0].behind_s < 0.5


def test_the_verdict_stays_while_the_handler_is_slow_and_ends_when_it_is_fast_again():
    model = busy_model(noise=0.02)
    model.run(90)
    model.costs[BID] = 0.002
    model.run(25)
    began_s = model.now_s
    expect(only(model.run(1000)).text, numbers=True)
    assert all(verdicts for at_s, verdicts in model.seen if at_s >= began_s)
    model.costs[BID] = 0.001
    assert model.run(15).verdicts == ()


def test_a_small_handler_that_is_slower_with_cold_caches_is_not_named():
    model = Model()
    model.rates[CANCEL], model.costs[CANCEL] = 50_000, 0.000_002
    model.run(40)
    model.rates[CANCEL], model.costs[CANCEL] = 6000, 0.000_030
    model.run(40)
    assert model.kinds() == set()


def test_a_small_handler_that_slows_at_the_same_high_rate_is_named():
    model = Model()
    model.rates[CANCEL] = 20_000
    model.run(40)
    model.costs[CANCEL] *= 2
    assert only(model.run(30)).handler == "Auctions.cancel"


def test_slower_cores_do_not_make_a_slowing_handler():
    model = busy_model()
    for replica in model.replicas.values():
        replica.factor = 1.8
    model.run(40)
    assert model.kinds() == set()
    model.costs[BID] *= 1.5
    assert only(model.run(30)).kind == Kind.SLOWING_HANDLER


def test_a_rare_handler_is_judged_by_enough_inputs():
    model = Model()
    model.rates[BID], model.costs[BID] = 0.2, 0.010
    model.run(300)
    model.costs[BID] = 0.030
    model.run(30)
    assert model.kinds() == set()
    assert only(model.run(170)).kind == Kind.SLOWING_HANDLER


@pytest.mark.parametrize("change", ["election", "promotion"])
def test_a_window_ends_at_an_election_and_at_a_promotion(change):
    model = busy_model()
    model.term += change == "election"
    model.service["epoch"] += change == "promotion"
    model.costs[BID] *= 2
    model.run(60)
    assert model.kinds() == set()


def test_an_overload_is_a_growing_backlog_and_then_lag_and_names_the_slowed_handler():
    model = busy_model(rate=17, noise=0.02)
    model.costs[BID] = 0.049
    model.run(25)
    model.rates[BID] = 25
    model.run(50)
    assert (
        model.first(Kind.SLOWING_HANDLER)[0]
        < model.first(Kind.GROWING_BACKLOG)[0]
        < model.first(Kind.LAGGING)[0]
    )
    assert {handler for _, handler in model.kinds()} == {"Auctions.bid"}
    verdict, (service,) = only(model.performance), model.performance.services
    assert verdict.is_critical
    expect(verdict.text, numbers=True)
    assert service.backlog == pytest.approx(sum(one[2] for one in model.replicas[1].queue), rel=0.15)
    model.rates[BID] = 2
    expect(only(model.run(9)).text)
    assert only(model.run(20)).kind == Kind.SLOWING_HANDLER


@pytest.mark.parametrize("event", ["election", "restart"])
def test_a_service_that_is_far_behind_is_never_ok(event):
    model = Model(replicas=1)
    model.rates[BID], model.costs[BID] = 4, 0.4
    model.run(40)
    model.term += event == "election"
    model.replicas[1].run += event == "restart"
    states = [state(model.run(1)) for _ in range(8)]
    assert ("ok" in states, states[-1]) == (False, Kind.LAGGING)


def test_a_dead_replica_keeps_its_lag_and_has_no_rates():
    model = Model(replicas=1)
    model.publish(BID, 100)
    model.costs[BID] = 0.9
    model.run(2)
    model.term += 1
    model.inputs.clear()
    model.run(20)
    model.replicas[1].is_connected = False
    (replica,) = model.run(20).services[0].replicas
    assert (round(replica.behind_s), replica.busy, replica.handlers[0].per_s) == (42, 0, 0)


def test_lag_without_a_core_does_not_blame_a_handler():
    model = busy_model(rate=100)
    for replica in model.replicas.values():
        replica.speed = 0.05
    verdict = only(model.run(20))
    assert (verdict.kind, verdict.handler) == (Kind.LAGGING, "")
    expect(verdict.text, numbers=True)


def test_a_handler_that_waits_instead_of_computing_is_named():
    model = Model()
    model.rates[BID], model.costs[BID], model.computing = 2, 0.9, 0.001
    expect(only(model.run(20)).text)


def test_a_service_that_needs_nearly_a_whole_core_is_busy_after_a_minute():
    model = busy_model(rate=900, noise=0.01)
    assert model.kinds() == set()
    assert (only(model.run(25)).kind, only(model.performance).handler) == (Kind.BUSY, "Auctions.bid")


@pytest.mark.parametrize("seed", range(10))
@pytest.mark.parametrize("how", ["endless", "paused", "killed", "halted"])
def test_a_stuck_service_is_named_within_five_seconds_of_one_input(how, seed):
    model = Model(seed)
    model.run(3 + seed * STEP_S)
    model.costs[BID] = 1e9
    for replica in model.replicas.values():
        replica.is_sampling, replica.is_connected = how != "paused", how != "killed"
        replica.is_halted = how == "halted"
    model.publish(BID)
    verdict = only(model.run(5))
    assert (verdict.kind, verdict.is_critical) == (Kind.STUCK, True)
    expect(verdict.text)
    assert only(model.run(60)).kind == Kind.STUCK


def test_an_input_between_the_status_and_the_samples_does_not_end_a_verdict():
    model = busy_model()
    model.rates[CANCEL] = 0
    model.inputs.pop(CANCEL)
    for replica in model.replicas.values():
        replica.is_connected = False
    model.run(5)
    model.late_bids = 1
    assert only(model.run(1)).kind == Kind.STUCK


def test_a_service_without_replicas_and_without_inputs_is_unknown():
    model = Model()
    model.rates[FOREIGN] = 100
    model.run(5)
    for replica in model.replicas.values():
        replica.is_connected = False
    assert (state(model.run(30)), model.kinds()) == ("unknown", set())


def test_inputs_that_the_log_has_answered_do_not_make_dead_replicas_stuck():
    model = busy_model()
    model.rates = {}
    model.publish(BID)
    model.service["last_cause"] = model.end - FRAME_BYTES
    for replica in model.replicas.values():
        replica.is_connected = False
    assert (state(model.run(30)), model.kinds()) == ("unknown", set())


def test_inputs_that_are_not_committed_are_not_the_fault_of_the_service():
    model = busy_model()
    model.commit = model.end
    model.run(20)
    assert model.kinds() == set()


def test_a_pause_of_the_node_itself_is_no_stall():
    model = busy_model()
    model.steps += 100
    model.look()
    model.run(10)
    assert model.kinds() == set()


def test_nothing_is_fine_without_evidence():
    model = Model()
    for replica in model.replicas.values():
        replica.is_sampling = False
    model.rates[BID] = 10
    expect(model.run(1).services[0].why_unknown)
    expect(model.run(10).services[0].why_unknown, numbers=True)
    model.steps += 60
    assert model.evidence.performance(decode_status(model.node.status())) is None


def test_a_stuck_replica_beside_one_of_an_older_release_does_not_make_the_service_stuck():
    model = Model()
    model.replicas[1].is_sampling, model.replicas[2].factor, model.rates[BID] = False, 1e9, 10
    assert (state(model.run(20)), model.kinds()) == ("unknown", set())


def test_a_switch_is_no_stall():
    model = busy_model()
    model.service["until"], model.costs[BID] = model.end, 1e9
    assert (state(model.run(20)), model.kinds()) == ("unknown", set())


def test_canaries_and_diverged_replicas_do_not_hide_a_stuck_service():
    model = Model(replicas=3)
    model.replicas[1].factor, model.replicas[2].version, model.service["diverged"] = 1e9, 2, [3]
    model.replicas[2].number, model.rates[BID] = 1, 10
    assert only(model.run(6)).kind == Kind.STUCK


@pytest.mark.parametrize(
    "change",
    [
        pytest.param({"factor": 2.6}, id="slow handler"),
        pytest.param({"speed": 0.1}, id="no core"),
        pytest.param({"factor": 1e9}, id="stuck"),
        pytest.param({"is_sampling": False}, id="silent"),
    ],
)
def test_one_slow_replica_has_a_verdict_of_its_own(change):
    model = busy_model(noise=0.01)
    vars(model.replicas[2]).update(change)
    verdict = only(model.run(40))
    assert (verdict.replica, verdict.is_critical) == (2, False)
    expect(verdict.text, numbers=True)
    assert {kind for kind, _ in model.kinds()} == {Kind.SLOW_REPLICA}


def test_one_slow_replica_is_the_service_if_two_must_agree():
    model = busy_model()
    model.service["agree"], model.replicas[2].speed = 2, 0.1
    assert only(model.run(20)).kind == Kind.LAGGING


def test_a_service_that_has_lost_one_of_two_agreeing_replicas_stays_stuck_although_the_other_reports_progress():
    model = busy_model()
    model.service["agree"], model.replicas[2].is_connected = 2, False
    model.run(5)
    began_s = model.now_s
    verdict = only(model.run(30, lambda: model.service.update(applied=model.end)))
    assert all(verdicts for at_s, verdicts in model.seen if at_s >= began_s)
    expect(verdict.text, numbers=True)


def test_the_answers_of_another_replica_do_not_hide_the_lag_of_a_silent_one():
    model = busy_model()
    model.replicas[2].is_sampling = False
    (service,) = model.run(20, lambda: model.service.update(last_cause=model.end)).services
    assert [round(one.behind_s, -1) for one in service.replicas] == [0, 20]


def test_a_replica_that_has_left_is_forgotten():
    model = busy_model()
    model.replicas[2].is_connected = False
    assert [one.replica for one in model.run(15).services[0].replicas] == [1]
    assert model.kinds() == set()


def grow(model, bytes_per_s):
    def step():
        for replica in model.replicas.values():
            replica.memory_bytes += bytes_per_s * STEP_S
            replica.entries += 100 * STEP_S

    return step


def test_a_growing_state_is_named_with_its_attribute_until_it_stops_growing():
    model = Model()
    text = only(model.run(200, grow(model, 2**20))).text
    expect(text, numbers=True)
    assert [f"Auctions.{name}" in text for name in ("bids", "ids", "fees")] == [True, True, False]
    assert model.run(60).verdicts == ()


def test_the_forecast_of_a_growing_state_counts_the_copy_of_the_process():
    model = Model()
    for replica in model.replicas.values():
        replica.copy_share = 1.0
    text = only(model.run(200, grow(model, 2**20))).text
    expect(text, numbers=True)


def test_slow_growth_and_one_step_are_no_verdict():
    model = Model()
    model.run(150, grow(model, 10_000))
    model.run(2, grow(model, 2**29))
    model.run(150, grow(model, 10_000))
    assert model.kinds() == set()


@pytest.mark.parametrize(
    ("is_log", "may_grow_bytes", "fills"),
    [
        pytest.param(True, 2**60, True, id="log"),
        pytest.param(False, 2**60, True, id="other files"),
        pytest.param(True, GIB, False, id="trimmed log"),
    ],
)
def test_a_disk_that_will_be_full_is_named_unless_trims_stop_the_log(is_log, may_grow_bytes, fills):
    model = Model(replicas=0)
    model.log_may_grow_bytes = may_grow_bytes

    def fill():
        model.free_bytes -= 2**20
        model.end += 2**20 * is_log

    verdicts = model.run(320, fill).verdicts
    if not fills:
        assert verdicts == ()
    else:
        assert (verdicts[0].kind, verdicts[0].is_log_the_cause) == (Kind.DISK_FILLING, is_log)
        expect(verdicts[0].text, numbers=True)


def test_a_clock_that_is_off_is_named():
    model = Model()
    model.status = {"clock": {"held_back_ns": 60 * 10**9}}
    problem = only(model.run(1)).problem
    assert (problem.code, problem.facts) == ("clock_off", {"node": 1, "ahead_s": -60})


def test_a_node_that_has_lost_the_leadership_judges_no_service():
    model = busy_model()
    assert model.evidence.performance(decode_status(model.node.status())).services is None


def test_a_week_of_history_is_bounded_and_reaches_back_a_day():
    model = Model(replicas=0)
    for step_s in [1000] * 600 + [5] * 720 + [1] * 60:
        model.steps += step_s * 10
        model.look()
    history = model.evidence.history
    assert len(history) < 300
    assert 85_000 < model.now_s - history[0].at_s <= 86_400


@pytest.mark.parametrize(
    "data",
    [
        "",
        "[" * 30_000,
        '{"version": 1, "replica": 9, "run": 1, "position": -1}',
        '{"version": 1, "replica": 1, "run": 1, "position": 9000000000000, "handlers": [["", null, 0, 1e12]]}',
        '{"version": 1, "replica": 2, "run": 1, "position": 0, "running": "x", "is_halted": true}',
    ],
)
def test_a_wrong_sample_does_not_break_the_verdicts(data):
    model = Model()
    model.rates[BID] = 100
    model.run(12, lambda: model.send(data))
    model.run(12, lambda: model.send(data) if model.steps % 20 == 9 else None)
    assert state(model.run(15)) == "ok"


@pytest.mark.parametrize(("observed_h", "forecast_h"), [(0.1, 6), (1, 24), (3, 24), (24, 168), (72, 168)])
def test_a_day_of_steady_growth_is_forecast_for_a_week(observed_h, forecast_h):
    points = [(at_s, at_s * 2**20) for at_s in range(0, round(observed_h * 3600) + 1, 30)]
    assert find_growth(points, span_s_min=300)[0].forecast_s == forecast_h * 3600
