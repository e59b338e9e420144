"""Plots: values go in, and the SVG is parsed. No browser runs."""

from xml.etree import ElementTree

import pytest
from sequencer._text._plots import Axis, Mark, Series, bars, picture, plot

SVG = "{http://www.w3.org/2000/svg}"


def parse(*panels):
    return ElementTree.fromstring(picture(*panels))  # noqa: S314  # the test's own text


def paths(series, x, y):
    drawn = parse(plot("t", [series], x=x, y=y, height_px=100))
    return [one.get("d") for one in drawn.iter(f"{SVG}path") if one.get("d")]


def test_values_are_at_their_places_and_none_interrupts_a_line():
    line = Series("s", [(0, 0), (5, 50), None, (10, 100)])
    assert paths(line, Axis(), Axis()) == ["M0.0 100.0 500.0 50.0", "M1000.0 0.0h.01"]
    dots = Series("s", [(4, 10, 1, 100)], "dots")
    x = Axis(is_log=True, ticks=[1, 16])
    assert paths(dots, x, Axis(is_log=True)) == ["M500.0 100.0 500.0 0.0", "M500.0 50.0h.01"]
    band = Series("s", [(0, 0, 5), (10, 5, 10)], "band")
    assert paths(band, Axis(), Axis()) == ["M0.0 100.0 1000.0 50.0 1000.0 0.0 0.0 50.0Z"]


@pytest.mark.parametrize("is_log", [False, True])
@pytest.mark.parametrize("values", [[], [0], [7, 7], [-3], [1e-9, 1e18], [float("inf"), float("nan"), 1]])
def test_any_values_give_finite_coordinates(values, is_log):
    axis = Axis(is_log=is_log)
    drawn = "".join(paths(Series("s", [(one, one) for one in values]), axis, axis))
    assert all(0 <= float(one) <= 1000 for one in drawn.replace("M", " ").replace("h", " ").split())


def test_text_stays_text():
    text = '"><script>\x1b\uffff&'
    axis = Axis(text, lambda _: text)
    marks = [Mark(1, text, text), Mark(0, note=text, until=1)]
    drawn = parse(
        plot(text, [Series(text, [(1, 1)])], x=axis, y=axis, marks=marks),
        bars(text, [(text, 0)], lambda _: text),
    )
    assert f"{SVG}script" not in {one.tag for one in drawn.iter()}
    assert '"><script>\\u001b\ufffd&' in drawn.itertext()
