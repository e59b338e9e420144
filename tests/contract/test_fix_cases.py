"""The page about FIX sessions agrees with the cases that run, and explains every difference from QuickFIX/J."""

from support.fix.cases import OURS, PAGE, THEIRS, read_cases, render_page

CASES = read_cases()


def test_the_page_is_made_from_the_cases():
    assert PAGE.read_text(encoding="utf-8") == render_page(), "Run `make gen`."


def test_each_difference_has_a_reason_and_each_reason_a_difference():
    for case in CASES:
        differs = any(case.script(OURS, version) != case.script(THEIRS, version) for version in case.versions)
        assert case.result and differs == bool(case.theirs) == bool(case.why), case.action


def test_no_valid_message_is_rejected_or_ends_a_session():
    valid = [case for case in CASES if case.section == "Unusual but valid messages"]
    replies = {line.split()[1] for case in valid for _, line in case.lines if line.startswith("<")}
    assert replies == {"A", "8"}
