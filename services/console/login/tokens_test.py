"""A token lets its own user in once, on its own machine, for a few minutes."""

from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace

import pytest

from services.console.login.pam import authenticate
from services.console.login.tokens import LIFETIME_S, Tokens


@pytest.fixture
def tokens(tmp_path):
    return Tokens(tmp_path / "tokens", lambda: 1000.0)


def log_in(tokens, user, password, stage="auth"):
    return authenticate({"PAM_TYPE": stage, "PAM_USER": user}, password.encode(), tokens)


def test_a_token_works_once(tokens):
    token = tokens.issue("core")
    assert [log_in(tokens, "core", token) for _ in range(2)] == [True, False]


def test_one_of_many_simultaneous_logins_succeeds(tokens):
    with ThreadPoolExecutor(8) as pool:
        for _ in range(20):
            attempts = [tokens.issue("core")] * 8
            assert sum(pool.map(lambda token: log_in(tokens, "core", token), attempts)) == 1


@pytest.mark.parametrize(("age", "accepted"), [(LIFETIME_S - 1, True), (LIFETIME_S, False)])
def test_a_token_expires(tokens, age, accepted):
    later = replace(tokens, clock=lambda: 1000.0 + age)
    assert log_in(later, "core", tokens.issue("core")) is accepted


def test_a_token_fits_no_other_user_or_machine(tokens, tmp_path):
    assert not log_in(tokens, "core", tokens.issue("ann"))
    assert not log_in(tokens, "core", replace(tokens, directory=tmp_path / "other").issue("core"))


@pytest.mark.parametrize("password", ["", "\0", "..", "../tokens", "*", "é" * 200])
def test_a_password_is_no_token_and_uses_none_up(tokens, password):
    token = tokens.issue("core")
    assert not log_in(tokens, "core", password)
    assert log_in(tokens, "core", f"{token}\0")


def test_the_helper_accepts_nothing_outside_of_authentication(tokens):
    assert not log_in(tokens, "core", tokens.issue("core"), stage="account")


def test_the_directory_reveals_no_token(tokens):
    token = tokens.issue("core")
    (path,) = tokens.directory.iterdir()
    assert token not in path.name + path.read_text()
    assert not log_in(tokens, "core", path.name)
    assert tokens.directory.stat().st_mode & 0o077 == 0


def test_expired_and_damaged_tokens_are_deleted(tokens):
    damaged = tokens.issue("core")
    next(tokens.directory.iterdir()).write_text("[]")
    assert not log_in(tokens, "core", damaged)
    tokens.issue("core")
    replace(tokens, clock=lambda: 1000.0 + LIFETIME_S).issue("core")
    assert len(list(tokens.directory.iterdir())) == 1
