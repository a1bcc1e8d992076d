"""History reports each kind of planted violation, and nothing else."""

import itertools
import random

import pytest

from kit.history import Answer, History


def leader(replica, send, receive, token, deadline):
    return Answer(replica, send, receive, True, token, deadline)


def follower(replica, send, receive):
    return Answer(replica, send, receive, False)


def violations_of(*answers):
    history = History()
    for answer in answers:
        history.add(answer)
    return history.violations


def test_clean_handover():
    assert violations_of(leader("a", 0, 10, 5, 100), follower("b", 1, 11),
                         leader("a", 20, 30, 5, 120), follower("b", 22, 32),
                         leader("b", 110, 130, 6, 220), follower("a", 131, 132),
                         leader("b", 140, 150, 6, 230)) == []


def test_overlapping_validity():
    found = violations_of(leader("a", 0, 10, 5, 100), leader("b", 80, 99, 6, 180))
    assert len(found) == 1 and found[0].startswith("two leaders")


def test_possible_overlap_is_not_reported():
    # b may have answered after a's deadline, because its reply was received after it.
    assert violations_of(leader("a", 0, 10, 5, 100), leader("b", 80, 100, 6, 180)) == []


def test_reply_read_late_is_not_an_overlap():
    # a answered before its deadline of 100, but the reply was read much later. b leads since 120.
    assert violations_of(leader("b", 120, 130, 6, 300), leader("a", 5, 200, 5, 100)) == []


def test_old_grant_answers_again():
    found = violations_of(leader("a", 0, 10, 5, 100), leader("b", 120, 130, 6, 300),
                          leader("a", 140, 150, 5, 250))
    assert any(f.startswith("two leaders") for f in found)
    assert any(f.startswith("tokens fell") for f in found)


def test_newer_token_arrives_first():
    found = violations_of(leader("b", 10, 20, 6, 200), leader("a", 15, 25, 5, 100))
    assert any(f.startswith("two leaders") for f in found)


def test_overlap_with_second_to_last_grant():
    found = violations_of(leader("a", 0, 10, 5, 1000), leader("b", 20, 30, 6, 40),
                          leader("c", 50, 60, 7, 200))
    assert sum("a (5)" in f and "c (7)" in f for f in found) == 1


def test_longest_validity_counts_not_the_latest():
    found = violations_of(leader("a", 0, 10, 5, 500), leader("a", 20, 30, 5, 90),
                          leader("b", 100, 110, 6, 300))
    assert any(f.startswith("two leaders") for f in found)


def test_token_shared_by_two_replicas():
    found = violations_of(leader("a", 0, 10, 5, 50), leader("b", 60, 70, 5, 160))
    assert any("came from a and b" in f for f in found)


def test_falling_token():
    found = violations_of(leader("a", 0, 10, 5, 50), leader("b", 60, 70, 4, 160))
    assert any(f.startswith("tokens fell") for f in found)


def test_answer_after_its_deadline():
    found = violations_of(leader("a", 100, 110, 5, 99))
    assert len(found) == 1 and found[0].startswith("late answer")


def test_unordered_answers_are_rejected():
    with pytest.raises(AssertionError):
        violations_of(follower("a", 0, 10), follower("a", 0, 9))


def test_answers_to_a_stopped_application_do_not_count():
    history = History()
    history.add(leader("a", 0, 10, 5, 500))
    history.stop_readers("a", 20)
    history.add(leader("a", 15, 25, 5, 500))
    history.add(leader("b", 30, 40, 6, 500))
    history.add(leader("a", 25, 45, 5, 500))  # it may have been on its way since before b led
    assert history.violations == []
    history.add(leader("a", 50, 60, 5, 700))  # b has led since
    assert history.violations


def test_answers_to_a_resumed_application_count():
    history = History()
    history.stop_readers("a", 0)
    history.resume_readers("a")
    history.add(leader("a", 5, 10, 5, 500))
    history.add(leader("b", 30, 40, 6, 500))
    assert history.violations


def has_two_leaders(answers):
    """The definition of two leaders, without optimizations."""
    leaders = [a for a in answers if a.leader]
    return any(a.replica != b.replica and a.receive < b.deadline and b.receive < a.deadline
               for a, b in itertools.combinations(leaders, 2))


def test_random_histories_match_the_definition():
    rng = random.Random(7)
    outcomes = set()
    for _ in range(3000):
        answers = []
        for receive in sorted(rng.sample(range(1000), rng.randint(2, 6))):
            send = receive - rng.randint(0, 300)
            answers.append(leader(rng.choice("abc"), send, receive, rng.randint(1, 1 << 40),
                                  send + rng.randint(0, 400)))
        overlaps = has_two_leaders(answers)
        found = any(v.startswith("two leaders") for v in violations_of(*answers))
        assert found == overlaps, answers
        outcomes.add(overlaps)
    assert outcomes == {True, False}
