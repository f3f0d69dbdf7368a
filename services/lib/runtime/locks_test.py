from contextlib import ExitStack

import pytest

from services.lib.runtime import locks


@pytest.mark.parametrize("shared", [False, True])
def test_only_an_exclusive_lock_counts_as_held(tmp_path, shared):
    with locks.held(tmp_path, shared=shared):
        assert locks.is_held(tmp_path) is not shared
    assert not locks.is_held(tmp_path)


def test_a_lock_file_is_created_with_its_mode(tmp_path):
    path = tmp_path / "lock"
    assert not locks.is_held(path)
    with locks.held(path, create=0o600):
        assert locks.is_held(path)
    assert path.stat().st_mode & 0o777 == 0o600


def test_a_waiter_is_told_and_then_gets_the_lock(tmp_path):
    with ExitStack() as first:
        first.enter_context(locks.held(tmp_path, on_wait=lambda: pytest.fail("it was free")))
        with locks.held(tmp_path, on_wait=first.close):
            assert locks.is_held(tmp_path)
