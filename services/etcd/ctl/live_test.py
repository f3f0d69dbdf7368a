"""Tests of long-running commands, run as subprocesses against upstream etcd."""

from __future__ import annotations

import json
import re
import signal
import subprocess
import threading
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

import pytest

from services.etcd.client.testkit import TestCluster, cluster, python_env, upstream_programs
from services.etcd.ctl.testkit import OURS, TIMEOUT_S

pytestmark = pytest.mark.costly


@pytest.fixture(scope="module")
def running(tmp_path_factory: pytest.TempPathFactory) -> Iterator[TestCluster]:
    with cluster(tmp_path_factory.mktemp("one")) as found:
        yield found


@contextmanager
def spawn(
    endpoint: str, *argv: str, program: Sequence[str] = OURS
) -> Iterator[subprocess.Popen[str]]:
    process = subprocess.Popen(
        [*program, f"--endpoints={endpoint}", *argv],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
        env=python_env(),
    )
    try:
        yield process
    finally:
        process.kill()
        process.communicate()


def lines(process: subprocess.Popen[str], count: int) -> list[str]:
    """Read `count` lines from the process's stdout. Kill the process on timeout."""
    assert process.stdout is not None
    timer = threading.Timer(TIMEOUT_S, process.kill)
    timer.start()
    try:
        return [process.stdout.readline().rstrip("\n") for _ in range(count)]
    finally:
        timer.cancel()


def ctl(endpoint: str, *argv: str) -> str:
    command = [*OURS, f"--endpoints={endpoint}", *argv]
    done = subprocess.run(
        command,
        stdout=subprocess.PIPE,
        text=True,
        timeout=TIMEOUT_S,
        check=True,
        env=python_env(),
    )
    return done.stdout


@pytest.mark.parametrize("signum", [signal.SIGINT, signal.SIGTERM])
def test_a_lock_is_held_until_a_signal(running: TestCluster, signum: signal.Signals) -> None:
    endpoint = running[0].endpoint
    with spawn(endpoint, "lock", "name") as first:
        key = lines(first, 2)[0]  # the key and its empty value
        with spawn(endpoint, "lock", "name") as second:
            first.send_signal(signum)
            assert first.wait(TIMEOUT_S) == 0
            assert lines(second, 1)[0] != key
            second.send_signal(signum)
            assert second.wait(TIMEOUT_S) == 0
    assert ctl(endpoint, "get", "name", "--prefix") == ""
    assert ctl(endpoint, "lease", "list") == "found 0 leases\n"


def test_an_election_is_won_observed_and_resigned(running: TestCluster) -> None:
    endpoint = running[0].endpoint
    with spawn(endpoint, "elect", "-l", "e") as observer:
        with spawn(endpoint, "elect", "e", "me") as leader:
            key, value = lines(leader, 2)
            assert key.startswith("e/") and value == "me"
            assert lines(observer, 2) == [key, "me"]
            leader.send_signal(signal.SIGINT)
            assert leader.wait(TIMEOUT_S) == 0
        observer.send_signal(signal.SIGINT)
        assert observer.wait(TIMEOUT_S) == 0


def test_elect_listen_output_matches_upstream(running: TestCluster) -> None:
    endpoint = running[0].endpoint
    upstream = (str(upstream_programs() / "etcdctl"),)
    with spawn(endpoint, "elect", "o", "first") as leader:
        lines(leader, 2)
        with spawn(endpoint, "elect", "o", "second"):
            deadline = time.monotonic() + TIMEOUT_S
            while ctl(endpoint, "get", "o/", "--prefix", "--keys-only").count("o/") < 2:
                assert time.monotonic() < deadline
            observe = ("elect", "-l", "o", "-w", "json")
            with spawn(endpoint, *observe, program=upstream) as theirs:
                expected = lines(theirs, 1)
            with spawn(endpoint, *observe) as ours:
                assert lines(ours, 1) == expected


def test_password_is_read_from_a_pipe(running: TestCluster) -> None:
    outputs: list[str] = []
    for program in ((str(upstream_programs() / "etcdctl"),), OURS):
        done = subprocess.run(
            [*program, f"--endpoints={running[0].endpoint}", "user", "add", "piped"],
            input="secret\nsecret\n",
            stdout=subprocess.PIPE,
            text=True,
            timeout=TIMEOUT_S,
            check=True,
            env=python_env(),
        )
        outputs.append(done.stdout)
        ctl(running[0].endpoint, "user", "delete", "piped")
    assert outputs[0] == outputs[1]
    assert outputs[1].endswith("User piped created\n")


def test_debug_settings_match_upstream(running: TestCluster) -> None:
    shown: list[list[str]] = []
    for program in ((str(upstream_programs() / "etcdctl"),), OURS):
        done = subprocess.run(
            [*program, f"--endpoints={running[0].endpoint}", "--debug", "--hex", "get", "none"],
            capture_output=True,
            text=True,
            timeout=TIMEOUT_S,
            check=True,
            env=python_env(),
        )
        lines_of = done.stderr.splitlines()
        shown.append([line for line in lines_of if re.match("ETCDCTL_(?!MAX_)", line)])
    assert shown[0] == shown[1] != []  # The MAX_ settings are those of etcd 3.6.


def test_watch_is_killed_by_sigint(running: TestCluster) -> None:
    endpoint = running[0].endpoint
    ctl(endpoint, "put", "i", "1")
    with spawn(endpoint, "watch", "i", "--rev", "1") as watch:
        lines(watch, 3)
        watch.send_signal(signal.SIGINT)
        assert watch.wait(TIMEOUT_S) == -signal.SIGINT


def test_an_interactive_watch(running: TestCluster) -> None:
    endpoint = running[0].endpoint
    revision = ctl(endpoint, "put", "w/0", "x", "-w", "json").split('"revision":')[1].split(",")[0]
    with spawn(endpoint, "watch", "-i") as watch:
        assert watch.stdin is not None
        watch.stdin.write(
            f"watch w/ --prefix --rev {revision}\nnonsense\nwatch v --rev {revision}\n"
        )
        watch.stdin.flush()
        assert lines(watch, 3) == ["PUT", "w/0", "x"]
        ctl(endpoint, "put", "v", "1")
        assert lines(watch, 3) == ["PUT", "v", "1"]
        watch.stdin.write("progress\n")
        watch.stdin.flush()
        assert lines(watch, 1)[0].startswith("progress notify: ")


def test_keep_alive_runs_until_the_lease_is_revoked(running: TestCluster) -> None:
    endpoint = running[0].endpoint
    # The lease must last until the next process has started, also on a busy host.
    lease = ctl(endpoint, "lease", "grant", "30").split()[1]
    with spawn(endpoint, "lease", "keep-alive", lease) as keeper:
        assert lines(keeper, 2) == [f"lease {lease} keepalived with TTL(30)"] * 2
        ctl(endpoint, "lease", "revoke", lease)
        assert keeper.communicate(timeout=TIMEOUT_S)[0].endswith(
            f"lease {lease} expired or revoked.\n"
        )
        assert keeper.returncode == 0


def test_a_mirror(running: TestCluster, tmp_path_factory: pytest.TempPathFactory) -> None:
    endpoint = running[0].endpoint
    with cluster(tmp_path_factory.mktemp("mirror")) as other:
        destination = other[0].endpoint
        for index in range(3):
            ctl(endpoint, "put", f"m/{index}", "old")
        with (
            spawn(destination, "watch", "copy/", "--prefix", "--rev=1") as seen,
            spawn(endpoint, "make-mirror", "--prefix=m/", "--dest-prefix=copy/", destination),
        ):
            for index in range(3):
                assert lines(seen, 3) == ["PUT", f"copy/{index}", "old"]
            ctl(endpoint, "put", "m/1", "new")
            assert lines(seen, 3) == ["PUT", "copy/1", "new"]
            ctl(endpoint, "del", "m/", "--prefix")
            gone = {lines(seen, 3)[1] for _ in range(3)}
            assert gone == {f"copy/{index}" for index in range(3)}


def test_a_mirror_from_a_revision_splits_a_large_deletion(
    running: TestCluster, tmp_path_factory: pytest.TempPathFactory
) -> None:
    endpoint = running[0].endpoint
    ctl(endpoint, "put", "r/earlier", "v")
    revision = json.loads(ctl(endpoint, "put", "r/0", "v", "-w=json"))["header"]["revision"]
    ctl(endpoint, "put", "r/1", "v")
    ctl(endpoint, "del", "r/", "--prefix")
    with cluster(tmp_path_factory.mktemp("mirror"), options={"max-txn-ops": "1"}) as other:
        destination = other[0].endpoint
        options = ("--prefix=r/", f"--rev={revision}", "--max-txn-ops=1")
        with (
            spawn(destination, "watch", "r/", "--prefix", "--rev=1") as seen,
            spawn(endpoint, "make-mirror", *options, destination),
        ):
            events = [" ".join(lines(seen, 3)[:2]) for _ in range(4)]
    assert events == ["PUT r/0", "PUT r/1", "DELETE r/0", "DELETE r/1"]


def test_what_etcdctl_3_6_added(running: TestCluster) -> None:
    endpoint = running[0].endpoint
    ctl(endpoint, "put", "new/a", "v")
    revision = json.loads(ctl(endpoint, "put", "new/b", "v", "-w=json"))["header"]["revision"]
    for flag, key in (
        (f"--min-mod-rev={revision}", "b"),
        (f"--max-create-rev={revision - 1}", "a"),
    ):
        assert ctl(endpoint, "get", "new/", "--prefix", flag).split() == [f"new/{key}", "v"]
    assert "started" in ctl(endpoint, "member", "list", "--consistency=s")
    assert ctl(endpoint, "downgrade", "validate", "3.4").startswith("Downgrade validate success")
    with pytest.raises(subprocess.CalledProcessError):
        ctl(endpoint, "--max-request-bytes=50", "put", "new/c", "v" * 100)
