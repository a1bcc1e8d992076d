"""Which stores a quick test of members or locks runs on."""

from collections.abc import Iterable

import pytest


def only_main_quick(stores: Iterable[str]) -> list[object]:
    """Parameters that leave all stores but Redis and PostgreSQL to --full."""
    return [store if store in ("redis", "postgres") else pytest.param(store, marks=pytest.mark.full)
            for store in stores]
