"""For the cases of a module that mostly wait."""

from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from typing import TypeVar

import pytest

T = TypeVar("T")


def side_by_side(request: pytest.FixtureRequest, play: Callable[[str], T]) -> Iterator[dict[str, Future[T]]]:
    """The body of a module's fixture. Plays the parameter `case` of all selected tests at once, a thread for each."""
    cases = [item.callspec.params["case"] for item in request.session.items if item.module is request.module]
    with ThreadPoolExecutor(len(cases)) as pool:
        yield {case: pool.submit(play, case) for case in cases}
