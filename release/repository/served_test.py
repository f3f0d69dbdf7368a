"""A repository with two served copies, which come and go while it changes."""

import random
import shutil
from collections import Counter
from functools import partial

import pytest

from release.errors import RefusedError, RepositoryError
from release.repository import Repository, refresh, roll_out, served
from release.repository.copying import copy_repository
from release.repository.shell_directory import ShellDirectory
from release.testkit import HOUR, NOW, ONE, channel_of, make_repository, publish


@pytest.fixture
def repository(tmp_path):
    made = make_repository(tmp_path)
    publish(made, tmp_path, ONE)
    return made


def sender(repository):
    return partial(copy_repository, repository.store, whole=False)


def fake_ssh(tmp_path, monkeypatch, script):
    (tmp_path / "bin").mkdir()
    (tmp_path / "bin/ssh").write_text(f"#!/bin/sh\n{script}\n")
    (tmp_path / "bin/ssh").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}/bin:/usr/bin:/bin")


@pytest.mark.costly
def test_a_copy_has_each_change_or_is_known_to_be_behind(repository, tmp_path, monkeypatch):
    # Each connection uses up a line of the host's file, so a host can also fail midway.
    fake_ssh(
        tmp_path,
        monkeypatch,
        f'cd "{tmp_path}"; if [ -e "$1.left" ]; then n=$(cat "$1.left")\n'
        '[ "$n" -gt 0 ] || exit 255; echo $((n - 1)) >"$1.left"; fi; exec sh -c "$2"',
    )
    hosts = ("one", "two")
    served.remember(repository, [f"{host}:{host}" for host in hosts], sender(repository))
    dice, counts, now = random.Random(1), Counter(), NOW
    percent, seen = 100, dict.fromkeys(hosts, 100)
    for step in range(12):
        now += HOUR
        if dice.random() < 0.7:
            percent = dice.choice([share for share in (0, 10, 100) if share != percent])
            roll_out(repository, ONE, "alpha", now, percent)
        else:
            refresh(repository, now)
        for host in hosts:
            address, limit = f"{host}:{host}", tmp_path / f"{host}.left"
            limit.unlink(missing_ok=True)
            if step < 11 and dice.random() < 0.5:
                limit.write_text(str(dice.randrange(6)))
            try:
                served.update(repository, address, sender(repository))
            except RepositoryError:
                assert limit.exists(), "a copy that can be reached is updated"
                outcome = "fails"
            else:
                outcome = "catches up" if seen[host] != percent else "arrives"
                seen[host] = percent
            counts[outcome] += 1
            copy = Repository(tmp_path / host, repository.keys)
            assert channel_of(copy, "alpha", now, f"cache-{host}").current.rollout == seen[host]
            behind = served.load(repository.store).behind(repository.state())
            assert (address in behind) == (outcome == "fails")
    assert len(counts) == 3, counts
    assert seen == dict.fromkeys(hosts, percent)


def test_a_host_that_does_not_answer_is_given_up(repository, tmp_path, monkeypatch):
    fake_ssh(tmp_path, monkeypatch, "exec sleep 60")
    monkeypatch.setattr(served, "CONTACT_TIMEOUT_S", 0.1)
    with pytest.raises(RepositoryError, match="no answer"):
        served.update(repository, "web:srv", sender(repository))


def test_an_upload_that_stalls_is_given_up(tmp_path, monkeypatch):
    fake_ssh(tmp_path, monkeypatch, "exec sleep 60")
    (tmp_path / "large").write_bytes(bytes(1 << 20))
    directory = ShellDirectory("srv", "web", timeout_s=0.1)
    with pytest.raises(RepositoryError, match="no answer"), directory.receiving() as archive:
        archive.add(tmp_path / "large", "large")


def test_an_update_that_is_overtaken_succeeds(repository, tmp_path):
    address = str(tmp_path / "web")
    served.remember(repository, [address], sender(repository))
    roll_out(repository, ONE, "alpha", NOW + HOUR, 0)
    timers = [NOW + 2 * HOUR]

    def send(state, directory):
        if timers:
            refresh(repository, timers.pop())
            sender(repository)(repository.state(), directory)
        return sender(repository)(state, directory)

    served.update(repository, address, send)
    assert not served.load(repository.store).behind(repository.state())


def test_an_empty_mount_point_is_not_filled(repository, tmp_path):
    served.remember(repository, [str(tmp_path / "web")], sender(repository))
    shutil.rmtree(tmp_path / "web")
    (tmp_path / "web").mkdir()
    with pytest.raises(RefusedError, match="has lost the repository"):
        served.update(repository, str(tmp_path / "web"), sender(repository))
    assert not any((tmp_path / "web").iterdir())


@pytest.mark.parametrize(
    "text", ["ssh://me:secret@web/srv", "me:secret@web:/srv", "web:/a\nsecret"]
)
def test_an_address_has_no_secret(text, tmp_path):
    with pytest.raises(RefusedError) as refused:
        served.address_of(text, tmp_path)
    assert "secret" not in refused.value.render()


@pytest.mark.parametrize("spelling", ["web:srv/www/", "web:./srv/www", "web:~/srv//www"])
def test_another_spelling_is_the_same_copy(spelling):
    copies = served.ServedCopies({"web:srv/www": 1, "web:/srv/www": 1})
    assert copies.besides([spelling]) == ["web:/srv/www"]
