import json
import pwd
import socket
import threading
from types import SimpleNamespace

import pytest

from services.health import privileged, report, user_units
from services.health.service_manager import ServiceManager
from services.health.testkit import FakeSystemd
from services.lib import proc

CONTAINER = "f2db" * 16
UNITS = {
    "web.service": "ActiveState=failed",
    "loop.service": "ActiveState=activating SubState=start NRestarts=4",
    f"{CONTAINER}-67622b4d.service": "ActiveState=failed",
}
USERS = {"ann": 1001, "bob": 1002, "off": 1003}


@pytest.fixture
def root(tmp_path, monkeypatch):
    """ann's units fail, bob's manager hangs, off's is not running, and `gone` was deleted."""
    for directory in ("run/systemd/system", "run/strake", "var/lib/systemd/linger"):
        (tmp_path / directory).mkdir(parents=True)
    for name in (*USERS, "gone"):
        (tmp_path / "var/lib/systemd/linger" / name).touch()

    def run(argv, **_):
        if "--reuid=1002" in argv:
            raise proc.ProgramTimeout("systemctl timed out")
        if argv[0] == "systemctl":
            return SimpleNamespace(text="", returncode=int("user@1003.service" in argv))
        if argv[0] == "journalctl":
            return SimpleNamespace(text='{"PODMAN_NAME": "db"}')
        assert "--reuid=1001" in argv
        return SimpleNamespace(text=FakeSystemd(UNITS).ask(*argv))

    def getpwnam(name):
        return pwd.struct_passwd((name, "x", USERS[name], USERS[name], "", "/", "/bin/sh"))

    monkeypatch.setattr(proc, "run", run)
    monkeypatch.setattr(pwd, "getpwnam", getpwnam)
    monkeypatch.setattr(privileged, "SOCKET", "s")
    return tmp_path


def test_each_manager_is_asked_as_its_user(root):
    found = list(user_units.collect(root))
    assert [(each.kind, each.subject) for each in found] == [
        ("unit-failed", "ann/web.service"),
        ("unit-restarting", "ann/loop.service"),
        ("container-unhealthy", "ann/db"),
        ("check-failed", "the units of bob"),
    ]
    assert found[0].message == "the unit web.service of the user ann has failed"
    assert found[0].hint == "log in as ann, and see why: systemctl --user status web.service"
    assert "sudo" not in found[2].hint and "journalctl --user" in found[1].hint


@pytest.mark.parametrize("is_whole", [True, False])
def test_the_list_has_the_answer_of_the_socket_or_says_that_it_lacks_it(root, is_whole):
    found = list(user_units.collect(root))
    answer = json.dumps(found).encode()

    def serve():
        with listener.accept()[0] as connection:
            connection.sendall(answer if is_whole else answer[:-1])

    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(str(root / "s"))
        listener.listen()
        listener.settimeout(60)
        thread = threading.Thread(target=serve)
        thread.start()
        listed = report.collect(list, root)
        thread.join()
    if is_whole:
        assert listed == found
    else:
        assert [(each.kind, each.subject) for each in listed] == [
            ("check-failed", "users' units"),
            ("check-failed", "the containers"),
        ]


def test_no_request_is_made_if_nobody_lingers(tmp_path):
    (tmp_path / "run/systemd/system").mkdir(parents=True)
    assert privileged.ask(tmp_path, ServiceManager(FakeSystemd({}).ask)) == []
