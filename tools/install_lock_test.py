import random

import pytest

from tools import install_lock
from tools.install_lock import InstallLock, InstallLockError


@pytest.mark.parametrize("seed", range(20))
def test_no_id_ever_changes_or_moves_to_another_account(tmp_path, seed):
    """Each release has a random choice of packages, and every account gets an ID."""
    chance, path = random.Random(seed), tmp_path / "install.lock"
    names, had = [f"service{number}" for number in range(25)], {}
    for _ in range(12):
        users, groups = chance.sample(names, 4), chance.sample(names, 4)
        path.write_text(install_lock.dump(install_lock.load(path).with_new(users, groups)))
        lock = install_lock.load(path)
        assert set(users) <= lock.users.keys()
        assert set(groups) <= lock.groups.keys()
        for kind, ids in (("user", lock.users), ("group", lock.groups)):
            for name, number in ids.items():
                assert 300 <= number < 700
                assert had.setdefault((kind, number), name) == name
                assert had.setdefault((kind, name), number) == number


def test_ids_that_were_chosen_by_hand_are_kept_and_skipped():
    lock = (
        InstallLock().with_fixed({"redis": 300}, {"redis": 301}).with_new(["redis", "db"], ["db"])
    )
    assert (lock.users, lock.groups) == ({"redis": 300, "db": 302}, {"redis": 301, "db": 302})


@pytest.mark.parametrize(
    ("users", "problem"),
    [({"db": 480}, "is 480 in sysusers.d, but 300"), ({"x": 300}, "reserves for db")],
)
def test_a_locked_id_cannot_be_changed_or_taken(users, problem):
    with pytest.raises(InstallLockError, match=problem):
        InstallLock(users={"db": 300}).with_fixed(users, {})


def test_two_branches_that_took_the_same_id_are_noticed(tmp_path):
    (tmp_path / "lock").write_bytes(b'\xef\xbb\xbf[users]\r\n"a" = 300\r\n"b" = 300\r\n')
    with pytest.raises(InstallLockError, match="a and b have the same ID"):
        install_lock.load(tmp_path / "lock")


def test_the_owners_ids_are_never_given_away():
    with pytest.raises(InstallLockError, match="no ID left"):
        InstallLock().with_new([f"user{number}" for number in range(401)], [])
