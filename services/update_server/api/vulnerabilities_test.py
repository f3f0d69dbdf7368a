import contextlib
import json
import sqlite3

import httpx
import pytest

from release.assurance.advisories.testkit import HOSTILE, advise, finding
from release.assurance.audit.model import Status
from services.lib.omaha import OS_APP_ID
from services.lib.release.version import parse_version
from services.update_server.api.testkit import Api
from services.update_server.ctl.__main__ import main
from services.update_server.testkit import now, running, signed_repository

FIXED, OPEN, METAL, DOCKER, CLEARED = (f"CVE-2026-100{number}" for number in range(5))
ONE, TWO = parse_version("1.0.0"), parse_version("2.0.0")
EVERYWHERE = [
    finding(OPEN, summary=HOSTILE),
    finding(DOCKER, source="runc", part="docker"),
    finding(CLEARED, Status.FIXED),
]
FINDINGS = {
    ONE: [finding(FIXED), *EVERYWHERE],
    (ONE, "metal"): [finding(FIXED), finding(METAL, source="linux"), *EVERYWHERE],
    TWO: EVERYWHERE,
    (TWO, "metal"): EVERYWHERE,
}
MACHINES = {
    "paused": ("slow", "1.0.0", "x86_64-default"),
    "metal": ("alpha", "1.0.0", "x86_64-metal"),
    "older-agent": ("slow", "1.0.0", ""),
    "current": ("alpha", "2.0.0", "x86_64-default"),
    "ancient": ("slow", "0.9.0", ""),
}


@pytest.mark.costly
def test_the_server_says_which_machines_lack_a_fix_and_why(tmp_path, capsys):
    repository = signed_repository(tmp_path, "1.0.0", "2.0.0")
    with (
        running(tmp_path, repository=repository.store.directory) as server,
        httpx.Client(base_url=server.url, timeout=60, trust_env=False) as http,
    ):
        api = Api(http, server.token)
        assert "no repository with advisories" in api("GET", "vulnerabilities")["notes"][0]
        assert "nothing is known" in api.refused(404, "GET", f"vulnerabilities/{FIXED}")
        advise(repository, FINDINGS, now())
        api("POST", "apps/os/groups", {"id": "slow", "channel": "alpha"})
        api("POST", "apps/os/groups/slow/pause")
        for name, (group, version, board) in MACHINES.items():
            api.offer(OS_APP_ID, group, name, version=version, board=board)

        def exposed(name, caller=api, **query):
            found = caller.items(f"vulnerabilities/{name}", **query)
            return {each["id"]: (each["exposure"], each["reason"]) for each in found}

        assert exposed(FIXED.lower()) == {
            "paused": ("affected", "paused"),
            "older-agent": ("affected", "paused"),
            "metal": ("affected", "updating"),
            "ancient": ("unknown", "paused"),
        }
        assert {name: each[0] for name, each in exposed(METAL).items()} == {
            "metal": "affected",
            "older-agent": "possible",
            "ancient": "unknown",
        }
        assert exposed(OPEN)["current"] == ("affected", "no-fix")
        assert exposed(DOCKER)["current"][0] == "possible"
        assert exposed(CLEARED, group_id="alpha") == {}
        assert exposed(FIXED, api.as_user("eve", "viewer:os/alpha")).keys() == {"metal"}
        page = api("GET", f"vulnerabilities/{FIXED}", limit=1, offset=1)
        assert (page["total"], page["free"], page["items"][0]["fixed_in"]) == (4, 1, "2.0.0")
        assert page["reasons"] == {"paused": 3, "updating": 1}
        assert "do not mention" in api.refused(404, "GET", "vulnerabilities/CVE-2026-9999")
        assert "not a vulnerability's ID" in api.refused(400, "GET", "vulnerabilities/openssl")
        listed = api("GET", "vulnerabilities")
        assert {each["id"]: (each["affected"], each["possible"]) for each in listed["items"]} == {
            FIXED: (3, 0),
            OPEN: (4, 0),
            METAL: (1, 1),
            DOCKER: (0, 4),
        }
        assert listed["notes"] == ["machines whose release has no advisories: 1"]

        api.fail(OS_APP_ID, "alpha", "metal", 9, "the disk is full", board="x86_64-metal")
        control = ["--server", server.url, "--key", server.token, "vulnerability"]
        assert main([*control, "show", FIXED]) == main([*control, "list"]) == 0
        text = capsys.readouterr().out
        assert "the disk is full" in text and "updates are paused for group slow" in text
        assert "<script>" in text and "\x1b" not in text
        assert main([*control, "list", "--search", "RUNC", "--json"]) == 0
        assert [each["id"] for each in json.loads(capsys.readouterr().out)["items"]] == [DOCKER]

        api.offer(OS_APP_ID, "alhpa", "off")
        api.offer(OS_APP_ID, "alhpa", "typo", board="x86_64-default")
        api.offer(OS_APP_ID, "alhpa", "current", version="1.0.0")
        api.offer(OS_APP_ID, "alpha", "arm", version="2.0.0", board="arm64-usr")
        with contextlib.closing(sqlite3.connect(tmp_path / "data/server.db", timeout=60)) as db, db:
            db.execute("UPDATE machines SET state = 'gone' WHERE id = 'paused'")
            db.execute("UPDATE strays SET problem = 'forgotten' WHERE machine_id = 'off'")
        for route in ("vulnerabilities", f"vulnerabilities/{FIXED}"):
            assert "are not counted: 1" in " ".join(api("GET", route)["notes"])
        found = exposed(FIXED)
        assert [found[name] for name in ("paused", "typo", "current", "arm")] == [
            ("affected", "gone"),
            ("affected", "unknown-group"),
            ("unknown", "unknown-group"),
            ("unknown", "no-fix"),
        ]
        assert FIXED in [row["id"] for row in api.items("vulnerabilities", machine_id="paused")]
        (arm,) = api.items("machines", architecture="aarch64")
        (metal,) = api.items("machines", architecture="x86-64", flavor="metal")
        assert (arm["architecture"], metal["flavor"]) == ("arm64", "metal")
        assert api.items("apps/os/groups/alpha/failures")[0]["variants"] == {"metal": 1}

        api("DELETE", "apps/os/groups/slow")
        assert "are not counted: 4" in " ".join(api("GET", f"vulnerabilities/{FIXED}")["notes"])
        api.offer(OS_APP_ID, "alpha", "fixed", version="2.0.0")
        with contextlib.closing(sqlite3.connect(tmp_path / "data/server.db", timeout=60)) as db, db:
            db.execute("UPDATE lineage SET heard_until = (SELECT max(last_seen) FROM machines)")
        assert exposed(FIXED)["fixed"] == ("unknown", "next-check")
        api.offer(OS_APP_ID, "alpha", "fixed", version="2.0.0")
        assert "fixed" not in exposed(FIXED)
