"""The rating of new passwords."""

import pytest

from services.console.accounts.passwords import WeakPasswordError, score


@pytest.mark.parametrize("password", ["", "x7$kQ", "a" * 30, "123456789", "Password123", "xa" * 9])
def test_a_weak_password_is_refused(password):
    with pytest.raises(WeakPasswordError):
        score(password)


def test_a_longer_password_is_better():
    assert 0 < score("k7#mQz2p") < score("k7#mQz2p-wä9x") < score("gravel otter lamp violin") == 100
