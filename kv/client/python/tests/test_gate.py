"""The gate and the retry budget, on a fake clock."""

import asyncio
from types import SimpleNamespace

import pytest

import vipkv
from vipkv import _gate, _recent_calls, _retry_budget

CONNECTION = object()


class Story:
    """A gate, and the means to drive it. The event loop runs only during `advance`."""

    def __init__(self, loop):
        self.loop, self.now, self.gate = loop, 0.0, _gate.Gate()
        self.admitted, self.failed = [], {}

    def limit(self, window):
        self.gate.advise(CONNECTION, window)
        self.gate.leave(self.gate.try_enter("any"), "failed")

    def fill(self, credential):
        """Take all turns that the credential gets without waiting."""
        return list(iter(lambda: self.gate.try_enter(credential), None))

    def wait(self, credential, name, patience=1):
        async def call():
            try:
                await self.gate.wait(credential, patience)
                self.admitted.append(name)
            except vipkv.ThrottledError as err:
                self.failed[name] = err

        task = self.loop.create_task(call())
        self.advance()
        return task

    def leave(self, turns, outcome):
        for turn in turns:
            self.loop.call_soon(self.gate.leave, turn, outcome)
        self.advance()

    def advance(self, seconds=0):
        self.now += seconds
        for _ in range(2):
            self.loop.run_until_complete(asyncio.sleep(0))


@pytest.fixture
def story(monkeypatch):
    with asyncio.Runner() as runner:
        story = Story(runner.get_loop())
        story.loop.time = lambda: story.now
        for module in (_gate, _recent_calls, _retry_budget):
            monkeypatch.setattr(module, "time", SimpleNamespace(monotonic=story.loop.time))
        yield story


def test_the_window_grows_with_answers_and_other_failures_leave_it_alone(story):
    story.leave(story.fill("a"), "failed")
    turns = story.fill("a")
    assert len(turns) == 128
    for _ in range(900):
        story.gate.leave(turns.pop(), "answered")
        turns += story.fill("a")
    assert len(turns) == 1000
    story.leave(turns, "answered")
    assert len(story.fill("a")) == 130


def test_advice_holds_for_two_seconds_or_until_its_connection_lifts_it(story):
    def one_round():
        story.leave(turns := story.fill("a"), "answered")
        return len(turns)

    story.limit(8)
    story.gate.advise(object(), 0)
    story.advance(1.75)
    assert [one_round(), one_round()] == [8, 8]
    story.advance(0.25)
    assert [one_round(), one_round()] == [8, 16]
    story.gate.advise(CONNECTION, 4)
    story.gate.advise(CONNECTION, 0)
    assert [one_round(), one_round()] == [32, 64]


def test_a_refusal_keeps_its_place_for_a_while_and_lowers_the_window(story):
    story.limit(8)
    story.leave(story.fill("a"), "shed")
    story.advance(0.09)
    assert not story.fill("a")
    story.advance(0.02)
    assert len(story.fill("a")) == 4


@pytest.mark.parametrize(("attempt_seconds", "first"), [(0.001, 0), (1.9, 19)])
def test_only_a_standing_queue_serves_the_newest_call_first(story, attempt_seconds, first):
    story.limit(4)
    turns = story.fill("a")
    story.advance(attempt_seconds)
    for i in range(20):
        story.wait("a", i)
    story.leave(turns[:1], "answered")
    assert story.admitted == [first]


def test_credentials_take_turns_and_a_quiet_one_goes_first(story):
    story.limit(5)
    turns = story.fill("full")
    for name in "aaabbb":
        story.wait(name, name)
    story.leave(turns[:2], "failed")
    story.wait("q", "q")
    story.leave(turns[2:], "failed")
    assert "".join(story.admitted) == "abqab"


def test_a_quiet_credential_passes_loud_ones_that_have_one_call_each(story):
    story.limit(4)
    turns = story.fill("full")
    for _ in range(6):
        story.advance(1.1)
        for i in range(20):
            story.wait(f"loud{i}", i)
    story.wait("q", "q")
    story.leave(turns[:1], "failed")
    assert story.admitted == ["q"]


def test_a_standing_queue_of_calls_with_their_own_tokens_serves_the_newest(story):
    story.limit(4)
    turns = story.fill("a")
    story.advance(1.9)
    for i in range(50):
        story.wait(f"token{i}", i)
    story.leave(turns[:1], "answered")
    assert story.admitted == [49]


def test_a_stalled_credential_leaves_the_others_their_share(story):
    story.limit(24)
    story.fill("stalled")
    story.wait("stalled", "stalled")
    others = [story.fill(credential) for credential in "abc"]
    assert [len(turns) for turns in others] == [6, 4, 2]
    story.wait("quiet", "quiet")
    story.leave(others[0][:1], "failed")
    assert story.admitted == ["quiet"]


def test_a_call_that_is_shed_is_reported_once(story):
    story.limit(4)
    story.fill("a")
    story.wait("a", "late", 0.5)
    story.advance(0.49)
    assert not story.failed
    story.advance(0.02)
    assert story.failed["late"].overloaded
    assert [story.gate.take_unsent(credential) for credential in "baa"] == [0, 1, 0]


@pytest.mark.parametrize(("patience", "late"), [(0.1, True), (10, False)])
def test_only_a_queue_that_takes_much_of_the_calls_time_is_reported_as_late(story, patience, late):
    story.limit(4)
    turns = story.fill("a")
    story.advance(1.6)
    for number in range(4):
        story.wait("a", number, patience)
    story.leave(turns[:1], "answered")
    assert (len(story.admitted), story.gate.take_late(), story.gate.take_late()) == (1, late, False)


@pytest.mark.parametrize("steps", ["cancel advance leave", "cancel leave", "leave cancel"])
def test_a_cancelled_wait_leaves_nothing(story, steps):
    story.limit(4)
    turns, task = story.fill("a"), story.wait("b", "cancelled")
    do = {"cancel": task.cancel, "advance": story.advance, "leave": lambda: [story.gate.leave(turn, "failed") for turn in turns]}
    for step in steps.split():
        do[step]()
    story.advance(1.5)
    assert task.cancelled()
    assert not story.gate._parties
    assert (story.gate.take_unsent("b"), len(story.fill("a"))) == (0, 4)


def test_a_full_queue_sheds_the_oldest_call_of_a_loud_credential(story, monkeypatch):
    monkeypatch.setattr(_gate, "_QUEUE_MAX", 3)
    story.limit(4)
    story.fill("loud")
    for i in range(4):
        story.wait("loud", i)
    for name in "abcd":
        story.wait(name, name)
    assert list(story.failed) == [0, "d"]


def test_the_retry_budget(story):
    budget = _retry_budget.RetryBudget()
    assert sum(budget.take() for _ in range(200)) == 100
    budget.refund()
    story.advance(0.5)
    assert sum(budget.take() for _ in range(200)) == 11
