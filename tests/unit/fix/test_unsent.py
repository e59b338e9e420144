"""The limit on unsent messages under which earlier releases have written their log."""

from sequencer.fix._unsent import KEPT_BYTES, Unsent

COUNT = 5000


def filled():
    unsent = Unsent()
    for number in range(1, COUNT + 1):
        unsent.add((number, 1, 0, b"8", b"58=%01000d\x01" % number), keeps_all=False)
    return unsent


def test_the_newest_messages_are_kept_and_the_others_counted():
    unsent = filled()
    assert KEPT_BYTES <= unsent.size <= 2 * KEPT_BYTES
    assert [one[0] for one in unsent.entries] == list(range(unsent.dropped + 1, COUNT + 1))


def test_dropped_messages_count_until_all_of_them_were_sent():
    unsent = filled()
    dropped = unsent.dropped
    unsent.confirm(dropped)
    assert unsent.dropped == dropped
    unsent.confirm(dropped + 1)
    assert (unsent.dropped, len(unsent.entries)) == (0, COUNT - dropped)
    unsent.confirm(COUNT + 1)
    assert unsent == Unsent()


def test_a_reject_loses_the_number_of_its_cause_and_is_flagged_once():
    unsent = Unsent()
    unsent.add((1, 1, 0, b"j", b"45=7\x01372=D\x01"), keeps_all=True)
    unsent.add((2, 1, 0, b"j", b"97=Y\x01145=7\x0145=7\x01"), keeps_all=True)
    assert unsent.again() == ((b"j", b"97=Y\x01372=D\x01"), (b"j", b"97=Y\x01145=7\x01"))
