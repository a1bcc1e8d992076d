"""The benchmark's statistics and reports."""

import pytest

from bench import figures, report


def test_percentiles_are_measured_values():
    values = list(range(1, 201))
    assert figures.median(values) == 100
    assert figures.p99(values) == 198
    assert figures.percentile(values, 1) == 200
    assert figures.percentile([7], 0.01) == 7
    assert figures.median([3, 1, 2]) == 2
    with pytest.raises(ValueError):
        figures.median([])


def test_ratios_of_successive_measurements():
    assert figures.ratios([2, 9], [1, 3]) == [2, 3]
    assert figures.ratios([2, 9], [0, 3]) == [3]  # the other program sent no reply in this window
    with pytest.raises(ValueError):
        figures.ratios([1, 2], [1])


def test_an_overlap_counts_each_moment_once() -> None:
    assert figures.overlap([(0, 4), (2, 6), (9, 12)], [(3, 10)]) == 4
    assert figures.overlap([(0, 4), (2, 6)], [(6, 8)]) == 0
    assert figures.overlap([(0, 4)], []) == 0


def test_values_are_grouped_by_target():
    assert figures.split(["0 1.5", "1 2", "0 3"]) == {0: [1.5, 3.0], 1: [2.0]}
    assert figures.split([]) == {}


@pytest.mark.parametrize("value, text", [
    (0, "0"), (1.2345, "1.23"), (12.345, "12.3"), (1234.5, "1234"), (0.012345, "0.0123"),
    (2.0, "2"), (-3.456, "-3.46"), (100, "100"), (float("inf"), "inf")])
def test_numbers_have_three_significant_digits(value, text):
    assert figures.number(value) == text


def test_a_goal_is_met_up_to_its_limit():
    assert figures.at_most("a", "", "", 1.25, 1.25).verdict == "met"
    assert figures.at_most("a", "", "", 1.26, 1.25).verdict == "MISSED"
    assert figures.at_least("a", "", "", 0.9, 0.9).verdict == "met"
    assert figures.at_least("a", "", "", 0.89, 0.9).verdict == "MISSED"
    assert figures.at_least("a", "", "", 0, 0.9).verdict == "MISSED"
    assert figures.without_goal("a", "1").verdict == "-"
    assert figures.skipped("a", "no etcd").verdict == "skipped"


def test_the_share_compares_the_result_with_the_goal():
    assert figures.at_most("a", "", "", 5, 10).share == 0.5
    assert figures.at_least("a", "", "", 1.8, 0.9).share == 0.5


def test_the_table_has_a_line_for_each_row():
    rows = [figures.at_most("a|b", "1 ms", "2 ms", 0.5, 1), figures.skipped("c", "no etcd")]
    lines = report.markdown(rows, "here").splitlines()
    assert lines[0] == "here"
    assert lines[-2] == "| a\\|b | 1 ms | 2 ms | 0.5 × | ≤ 1 × | met |"
    assert "skipped: no etcd" in lines[-1]


def test_the_plot_has_a_bar_for_each_row_with_a_goal():
    rows = [figures.at_most("a<b", "", "", 1, 2), figures.at_most("far", "", "", 90, 2),
            figures.without_goal("t", ""), figures.skipped("s", "")]
    text = report.svg(rows, "here")
    assert text.count("<rect") == 3  # one is the background
    assert "a&lt;b" in text and "<b" not in text
    widths = [float(w.split('"')[0]) for w in text.split('width="')[2:]]
    assert widths == [report.RIGHT / 4, report.RIGHT]  # a bar that is too long is cut off


def test_time_without_work() -> None:
    assert figures.longest_pause([(18, 99), (0, 1), (9, 12), (14, 15)], 10, 20) == 3
    assert figures.longest_pause([(8, 8), (9, 9), (12, 12), (13, 13)], 10, 14) == 3  # the sleep before the event counts
    assert figures.longest_pause([(0, 12)], 10, 20) == 8
    assert figures.longest_pause([(0, 99)], 10, 20) == 0
    with pytest.raises(ValueError):
        figures.longest_pause([(0, 12), (11, 20)], 10, 20)


def test_overlapping_spans_count_once() -> None:
    assert figures.covered([(18, 99), (0, 3), (5, 12), (11, 13), (11, 12), (16, 15)], 10, 20) == 5
