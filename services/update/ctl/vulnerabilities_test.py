import datetime
from dataclasses import replace

import pytest

from release.assurance.advisories.testkit import HOSTILE, advise, finding
from release.assurance.audit.model import Status
from release.repository import promote
from release.testkit import DAY, NOW, ONE, TWO, Mirror, make_repository, pinned_root, publish
from services.lib import trust
from services.lib.errors import StrakeError
from services.update.ctl import vulnerabilities as command
from services.update.ctl.problems import problems
from services.update.ctl.show import Snapshot
from services.update.history.store import HistoryStore
from services.update.machine import support
from services.update.machine.status import State
from services.update.machine.status import Status as UpdateStatus
from services.update.settings import Settings

A, B, C, D = (f"CVE-2026-100{number}" for number in range(4))
STILL = [finding(B, summary=HOSTILE), finding(C, source="runc", part="docker")]


def test_a_machine_knows_its_vulnerabilities_and_remembers_them(tmp_path):
    repository, store, mirror = (
        make_repository(tmp_path),
        HistoryStore(tmp_path / "store"),
        Mirror(),
    )
    for version in (ONE, TWO):
        publish(repository, tmp_path, version)

    def online(channel="alpha"):
        mirror.copy(repository.store.directory)
        mirror.fetched.clear()
        root = pinned_root(repository.keys)
        with trust.session(tmp_path / "cache", root, mirror.source, NOW) as session:
            found = command.fetch(store, session, channel, ONE, "default")
        return command.from_lists(store, ONE, "default", found, "")

    with pytest.raises(StrakeError, match="not known: the repository has no advisories"):
        online()
    advise(repository, {ONE: [finding(A), *STILL, finding(D, Status.FIXED)], TWO: STILL}, NOW)
    known = online()
    assert not [path for path, _ in mirror.fetched if "advisories" in path]
    document = command.describe(known, {"docker"}, NOW + DAY)
    assert {row["id"]: row["fixed_in"] for row in document["vulnerabilities"]} == {
        A: str(TWO),
        B: None,
    }
    text = list(command.lines(document))
    assert text[1] == "as of:   2026-11-21, 1 day ago" and all(map(str.isprintable, text))
    assert text[-2] == "2 known vulnerabilities" and "--all shows 1 more" in document["notes"][0]
    assert len(command.describe(known, (), NOW)["vulnerabilities"]) == 3
    statuses = {A: "affected", C: "not-loaded", D: "not-affected", "CVE-2026-100": "unknown"}
    for name, status in statuses.items():
        document = command.describe(known, {"docker"}, NOW, name)
        assert document["status"] == status and name in list(command.lines(document))[2]

    promote(repository, TWO, "alpha", "beta", NOW)
    assert online("beta") == known
    assert not [path for path, _ in mirror.fetched if path.startswith("targets/")]
    offline = command.from_lists(store, ONE, "default", {}, "no route")
    assert replace(offline, notes=()) == known
    notes = " ".join(command.describe(offline, {"docker"}, NOW + 30 * DAY)["notes"])
    assert "no route" in notes and "30 days old" in notes
    with pytest.raises(StrakeError, match="not known: no route"):
        command.from_lists(store, ONE, "metal", {}, "no route")


def test_a_machine_warns_before_its_support_ends(tmp_path):
    path, end = tmp_path / "os-release", datetime.date(2020, 6, 1)
    assert support.end(path) is None
    path.write_text('NAME="x"\nSUPPORT_END="2020-06-01"\nVARIANT_ID="metal"\n')
    assert support.end(path) == end
    warnings = [support.warning(end, end - days * DAY).split(":")[0] for days in (91, 90, 1, 0)]
    assert warnings == ["", "support ends soon", "support ends soon", "support has ended"]
    snapshot = Snapshot(str(ONE), Settings(), State(), UpdateStatus(), support_end=end)
    assert [each.kind for each in problems(snapshot)] == ["support-end"]
