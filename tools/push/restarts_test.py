import pytest

from tools.image.payload_step import PAYLOAD
from tools.push.facts import Unit
from tools.push.imports import ImportGraph
from tools.push.restarts import Actions, decide, still_failed

UNITS, WANTS = "usr/lib/systemd/system", "etc/systemd/system/multi-user.target.wants"
MODULES = {
    "services/db/__main__.py": b"from services.lib import (\n    files,\n)\n",
    "services/setup.py": b"from services.lib.files import write\n",
    "services/lib/files.py": b"",
}
SCRIPTS = {"usr/bin/db": "#!/bin/sh\n# See /usr/bin/other.\nexec python3 -m services.db\n"}
RUNNING = [
    Unit("multi-user.target", "active"),
    Unit("dbus.service", "running"),
    Unit("db.service", "running", "ExecStart=/usr/bin/db"),
    Unit("db.socket", "listening"),
    Unit("broken.service", "failed", "ExecStart=-db --other"),
    Unit("setup.service", "exited", "ExecStart=/usr/lib/strake/run-module services.setup"),
    Unit("acme.service", "running", "ExecStart=/usr/bin/python3 /usr/lib/acme/main.py"),
    Unit("postgresql@17-main.service", "running"),
    Unit("systemd-sysctl.service", "exited"),
    Unit("web.service", "running"),
]


def actions(changed: list[str], tree: list[str]) -> Actions:
    graph = ImportGraph(MODULES, MODULES.__getitem__)
    return decide(changed, tree, RUNNING, lambda path: SCRIPTS.get(path, ""), graph)


@pytest.mark.parametrize(
    ("path", "restarted"),
    [
        (f"{UNITS}/db.service", "db.service"),
        (f"{UNITS}/db.socket", "db.service db.socket"),
        (f"{UNITS}/setup.service.d/more.conf", "setup.service"),
        (f"{UNITS}/postgresql@.service", "postgresql@17-main.service"),
        (f"{UNITS}/dbus.service", ""),
        (f"{UNITS}/multi-user.target", ""),
        (f"{UNITS}/inactive.service", ""),
        ("usr/bin/db", "broken.service db.service"),
        ("usr/bin/other", ""),
        ("usr/lib/acme/helper.py", "acme.service"),
        ("usr/lib/strake/unrelated", ""),
        ("etc/postgresql/17/main/pg_hba.conf", "postgresql@17-main.service"),
        ("etc/acme.conf", "acme.service"),
        ("usr/lib/sysctl.d/50-acme.conf", "systemd-sysctl.service"),
        ("usr/share/containers/systemd/web.container", "web.service"),
        (f"{PAYLOAD}/services/lib/files.py", "broken.service db.service"),
        (f"{PAYLOAD}/services/db/static/page.js", "broken.service db.service"),
        (f"{PAYLOAD}/services/setup.py", ""),
    ],
)
def test_a_changed_file_restarts_its_users(path: str, restarted: str) -> None:
    found = actions([path], [path])
    assert (found.restart, found.stop, found.start) == (restarted.split(), [], {})


def test_systemd_is_reloaded_only_for_its_own_files() -> None:
    assert actions(["usr/bin/db"], ["usr/bin/db"]).commands == []
    assert actions([f"{UNITS}/db.service"], []).commands == [("systemctl", "daemon-reload")]


def test_a_deleted_or_disabled_unit_is_stopped() -> None:
    found = actions([f"{UNITS}/acme.service", f"{WANTS}/db.service"], [f"{UNITS}/db.service"])
    assert (found.stop, found.restart) == (["db.service", "acme.service"], [])


def test_a_unit_whose_copy_in_etc_is_deleted_runs_from_usr() -> None:
    found = actions(["etc/systemd/system/db.service"], [f"{UNITS}/db.service"])
    assert (found.stop, found.restart) == ([], ["db.service"])


def test_a_new_unit_starts_only_if_an_active_unit_wants_it() -> None:
    links = [f"{WANTS}/new.service", "etc/systemd/system/shutdown.target.wants/wipe.service"]
    assert actions(links, links).start == {f"/{WANTS}/new.service": "new.service"}


def test_a_push_without_changes_tries_the_failed_users_of_pushed_files_again() -> None:
    units = [
        Unit("broken.service", "failed", "ExecStart=/usr/lib/acme/run"),
        Unit("looping.service", "auto-restart", "ExecStart=/usr/lib/acme/run"),
        Unit("well.service", "running", "ExecStart=/usr/lib/acme/run"),
        Unit("other.service", "failed", "ExecStart=/usr/lib/other/run"),
    ]
    graph = ImportGraph({}, lambda path: b"")
    failed = still_failed(["usr/lib/acme/run"], units, lambda path: "", graph)
    assert failed == ["broken.service", "looping.service"]
