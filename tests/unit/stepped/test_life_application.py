"""Histories of the application: the oracle refuses wrong books, and a seed repeats its log."""

import ast
from pathlib import Path

import pytest
from life.application import oracle, search
from life.application.oracle import ACCEPTED, AUDIT, NOTED, PAID, PAY, WALLETS, Books, Entry, Payment
from life.application.steps import Setting, parse
from life.story import Violation


def test_the_status_names_the_way_out_of_a_divergence_at_which_all_replicas_have_ended():
    steps = parse("pay, wait, release:rule, pay, wait, lose_disk:wallets")
    outcome = search.play_steps(Setting(1), steps)
    assert not outcome.broken, f"{outcome.story}\n{outcome.text}"
    assert outcome.counts["halts: diverged"] and not outcome.counts["advice: force-promote"]


def test_a_changed_rule_does_not_answer_from_an_empty_disk_behind_a_stored_snapshot():
    steps = parse("pay, wait, snapshot:wallets, wait, release:rule, lose_disk:wallets, pay")
    outcome = search.play_steps(Setting(1, has_store=True, checks_code=True), steps)
    assert not outcome.broken, f"{outcome.story}\n{outcome.text}"
    assert not outcome.counts[f"excused: {oracle.CHANGED_RULE}"]


def test_two_builds_of_one_version_give_a_message_one_answer():
    steps = parse(
        "pay:burst#1631, restart_node#64110, release:invalid output+forgotten#11958, pay:rare#14954, "
        "release:wider bound+forgotten#1637, upgrade_client, pay:long#40612"
    )
    outcome = search.play_steps(Setting(900716, replicas=2), steps)
    assert not outcome.broken, f"{outcome.story}\n{outcome.text}"


def test_code_that_breaks_the_contract_does_not_pass_its_check_at_a_halt():
    steps = parse(
        "pay#47393, jump, pay:long#56477, release:member+forgotten#7902, upgrade_client, pay:newest#48626, "
        "repair#32557, lose_disk:wallets#64231"
    )
    setting = Setting(900333, replicas=2, checks_code=True, first_edit="narrower output")
    outcome = search.play_steps(setting._replace(frames_per_event=(None, 1, 3)), steps)
    assert not outcome.broken, f"{outcome.story}\n{outcome.text}"
    assert "--accept" not in outcome.story


def test_the_status_advises_the_consent_if_the_only_agreeing_replica_has_stopped():
    outcome = search.play(1200595, tells=True)
    assert not outcome.broken, f"{outcome.story}\n{outcome.text}"
    assert "promote shop --version 2 --accept 'consistency with the log'" in outcome.story


def test_a_replica_that_halts_at_its_start_leaves_the_unanswered_inputs_to_the_next_version():
    steps = parse(
        "pay:long#12290, restart:shop#55827, lose_disk:shop#3892, pay:default#18248, outage#55618, "
        "release:default+forgotten#36966, pay:default#65079, release:handler+forgotten#31138, "
        "release:handler+forgotten#404, pay#5026, snapshot:audit#26910"
    )
    setting = Setting(96000585, first_edit="narrower output", frames_per_event=(None, 1, 3))
    outcome = search.play_steps(setting, steps, tells=True)
    assert not outcome.broken, f"{outcome.story}\n{outcome.text}"
    assert "promote audit --version 2 --accept 'consistency with the log'" in outcome.story


def test_a_build_that_has_lost_the_migration_of_its_base_says_what_an_empty_disk_needs():
    outcome = search.play(97001203, (1, 3, 4, 9), tells=True)
    assert not outcome.broken, f"{outcome.story}\n{outcome.text}"
    assert outcome.counts["advice: restore the migration"]


def books_after(*outputs, excuse="", sent=(("cents", 100),)):
    books = Books()
    books.payments[1], books.excuses, books.is_faulty = Payment(1, 100), {excuse}, True
    books.add(Entry(8, 0.0, "client", PAY, 0, {"key": 1, **dict(sent)}))
    for at, (source, schema, fields) in enumerate(outputs, 100):
        books.add(Entry(at, 0.0, source, schema, 8, {"key": 1, **fields}))
    return books


def noted(cents, total=None):
    return AUDIT, NOTED, {"cents": cents, "total": total or cents}


NOTICE = AUDIT, 0, {"reason": "undecodable"}


def test_a_booking_or_a_notice_speaks_for_one_consumer():
    assert books_after().waiting(0) == {WALLETS: 100, AUDIT: 100}
    assert books_after(noted(100)).waiting(0) == books_after(NOTICE).waiting(0) == {WALLETS: 100}


@pytest.mark.parametrize(
    ("outputs", "name"),
    [
        ([noted(100), noted(100, 200)], "booked once"),
        ([noted(100), NOTICE], "booked once"),
        ([NOTICE, noted(100)], "booked once"),
        ([(AUDIT, 0, {"reason": "skipped"})], "skips are true"),
        ([noted(99)], "the amount is right"),
        ([noted(100, 113)], "state keeps each cent"),
    ],
)
def test_the_oracle_refuses_wrong_books(outputs, name):
    with pytest.raises(Violation, match=name):
        books_after(*outputs)


def test_an_excuse_covers_only_its_own_wrong_amount():
    debited = (WALLETS, ACCEPTED, {"timer": 0}), (WALLETS, PAID, {"cents": 101, "total": 101})
    assert books_after(noted(200), excuse=oracle.CHANGED_DEFAULT, sent=()).counts["excused: changed default"]
    assert WALLETS not in books_after(*debited, excuse=oracle.CHANGED_RULE).waiting(0)
    for outputs, options in (
        ([noted(200)], {"sent": ()}),
        ([noted(200)], {"excuse": oracle.CHANGED_DEFAULT}),
        ([noted(101)], {"excuse": oracle.CHANGED_RULE}),
        (debited, {"excuse": oracle.CHANGED_DEFAULT, "sent": ()}),
    ):
        with pytest.raises(Violation, match="the amount is right"):
            books_after(*outputs, **options)


def test_the_same_seed_gives_the_same_log():
    first, again = search.play(27), search.play(27)
    assert (first.broken, first.log) == ("", again.log)
    assert first.counts["bookings"] > 0


def test_the_oracle_imports_nothing_of_the_product():
    tree = ast.parse(Path(oracle.__file__).read_text())
    imports = [one for one in ast.walk(tree) if isinstance(one, ast.Import | ast.ImportFrom)]
    assert imports and not any("sequencer" in ast.unparse(one) for one in imports)
