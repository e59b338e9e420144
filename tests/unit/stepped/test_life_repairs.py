"""A history of `make life-repairs` with all that a repair must cross."""

from life.repairs.search import play_steps
from life.repairs.steps import Setting, Step
from support.machines.broker import HALTING, STRANGER


def test_a_repair_crosses_skips_timers_keys_a_trim_and_a_restore():
    steps = [
        Step("trade", (STRANGER, 5000)),
        Step("release", (400, "halts")),
        Step("trade", ("ann", 5000)),
        Step("trade", ("ann", HALTING)),
        Step("bill"),
        Step("snapshot"),
        Step("wait", (2,)),
        Step("trim"),
        Step("roll_back"),
        Step("restore"),
        Step("repair", (None, "")),
    ]
    outcome = play_steps(Setting(1, 100, has_store=True, chains=True), steps)
    assert not outcome.broken, outcome.story + outcome.text
    assert outcome.counts.keys() >= {"skipped messages", "skipped timers", "restores", "repairs", "replays"}
