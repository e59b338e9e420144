"""The console's views of a state stay small for any state, find each row by its key, and miss no change."""

from datetime import timedelta
from decimal import Decimal
from uuid import UUID

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec import Struct
from sequencer import Context, StateMachine, Table, handles, message
from sequencer.cli.web.state_views import PAGE_ROWS, Change, compare, look
from sequencer.errors import FailedError
from sequencer.replay._shown_state import shown_state
from sequencer.state_machine import ExpiringTable, Kernel


@message(schema=1)
class Nothing(Struct, frozen=True):
    pass


class Row(Struct, frozen=True):
    cents: Decimal


class Store(StateMachine):
    texts: Table[str, int]
    numbers: Table[int, Row]
    ids: Table[UUID, int]
    blobs: Table[bytes, int]
    pairs: Table[tuple[UUID, int], int]
    brief: ExpiringTable[int, int]
    plain: dict[int, list[int]]
    tags: set[str]

    def __init__(self):
        self.plain, self.tags = {}, set()

    @handles(Nothing)
    def nothing(self, _: Nothing, ctx: Context) -> None:
        pass


def new():
    kernel = Kernel([Store], service=1, version=1)
    return kernel, kernel.machine(Store)


def count(node):
    return 1 + sum(map(count, node.parts or ()))


def test_each_row_is_found_by_the_text_of_its_key():
    kernel, store = new()
    for number in range(-3, 4):
        one = UUID(int=abs(number))
        store.texts[str(number)] = store.texts[f"[{number}]"] = store.ids[one] = store.pairs[one, number] = (
            number
        )
        store.numbers[number * 2**70], store.blobs[bytes([abs(number)])] = Row(Decimal(number)), number
        store.plain[number] = [number]
    for table in look(kernel, ["Store"], "", 0).parts:
        for row in look(kernel, ["Store", table.key], "", 0).parts:
            assert look(kernel, ["Store", table.key, row.key], "", 0).text == row.text
            assert row.key in [one.key for one in look(kernel, ["Store", table.key], row.key, 0).parts[:2]]
    assert [one.text for one in look(kernel, ["Store", "pairs"], str(UUID(int=3)), 0).parts] == ["-3", "3"]
    with pytest.raises(FailedError, match="Store / texts / 10"):
        look(kernel, ["Store", "texts", "10"], "", 0)


def test_a_large_state_has_a_small_view_and_its_pages_have_all_rows():
    kernel, store = new()
    store.plain.update({number: list(range(300)) for number in range(300)})
    store.texts.update({f"{number:05}": number for number in range(20_000)})
    assert count(look(kernel, [], "", 0)) < 200 < count(look(kernel, ["Store", "plain"], "", 0)) < 3100
    pages = [look(kernel, ["Store", "texts"], "19930", skip) for skip in (0, PAGE_ROWS)]
    assert [(one.has_more, one.size) for one in pages] == [(True, 20_000), (False, 20_000)]
    assert [int(row.text) for one in pages for row in one.parts] == list(range(19_930, 20_000))


def test_one_new_item_of_a_list_is_one_change_and_an_expired_row_is_none():
    before, store = new()
    store.plain[1] = list(range(1000))
    store.brief._put_until(5, 5, 0, None)
    after = before.copy()
    after.machine(Store).plain[1].insert(2, -1)
    after.machine(Store).brief.discard(5)
    after.machine(Store).brief.put(6, 6, after, keep=timedelta(1))
    assert compare(before, after).rows == (
        Change(("Store", "brief", "6"), None, "6"),
        Change(("Store", "plain", "1", "2"), None, "-1"),
    )


_KEYS = st.integers(0, 5)
_STATES = st.tuples(
    st.dictionaries(_KEYS, _KEYS), st.dictionaries(_KEYS, _KEYS), st.sets(st.sampled_from("abc"))
)


@given(_STATES, _STATES)
@settings(max_examples=40, deadline=None)
def test_the_changes_are_the_rows_that_differ_in_the_whole_states(first, second):
    kernels = []
    for numbers, plain, tags in (first, second):
        kernel, store = new()
        store.numbers.update({key: Row(Decimal(value)) for key, value in numbers.items()})
        store.plain, store.tags = {key: [value] * value for key, value in plain.items()}, tags
        kernels.append(kernel)
    old, now = (shown_state(one)["Store"] for one in kernels)
    expected = {
        (name, key)
        for name in ("numbers", "plain")
        for key in old[name] | now[name]
        if old[name].get(key) != now[name].get(key)
    } | {("tags", one) for one in first[2] ^ second[2]}
    assert {one.path[1:3] for one in compare(*kernels).rows} == expected
