"""The API of a real server, on SQLite and on PostgreSQL."""

import contextlib
import csv
import hmac
import io
import json
import re
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import quote

import httpx
import pytest

from release.assurance.advisories.testkit import advise, finding
from services.lib.omaha import OS_APP_ID
from services.update_server.api.exports import BATCH_ROWS, cell
from services.update_server.api.testkit import Api, eventually, receiver
from services.update_server.testkit import now, running, signed_repository
from tests.harness.postgres import postgres

CVE = "CVE-2026-1000"


@pytest.fixture(scope="module")
def repository(tmp_path_factory):
    signed = signed_repository(tmp_path_factory.mktemp("repository"), "1.0.0", "2.0.0")
    advise(signed, {"1.0.0": [finding(CVE)], "2.0.0": []}, now())
    return signed.store.directory


@pytest.fixture(
    scope="module", params=["sqlite", pytest.param("postgresql", marks=pytest.mark.costly)]
)
def admin(request, tmp_path_factory, repository):
    directory = tmp_path_factory.mktemp(request.param)
    with contextlib.ExitStack() as stack:
        flags = []
        if request.param == "postgresql":
            database = stack.enter_context(postgres(tmp_path_factory.mktemp("pg")))
            flags = ["--database", database.create_database()]
        server = stack.enter_context(running(directory, *flags, repository=repository))
        yield Api(stack.enter_context(httpx.Client(base_url=server.url, timeout=60)), server.token)
        assert "Traceback" not in server.log.read_text()


def operations(admin):
    paths = admin("GET", "/openapi.json")["paths"]
    return [(method.upper(), path, spec) for path in paths for method, spec in paths[path].items()]


def lock(admin, machine, group="default"):
    body = {"client_params": {"id": machine, "group": group}}
    return admin.http.post("/v1/pre-reboot", json=body, headers={"fleet-lock-protocol": "true"})


def test_every_route_needs_a_token(admin):
    for token in ("", "upd_wrong", admin.as_user("fleet", "machine").token):
        for method, path, _ in operations(admin):
            if path != "/api/v1/login-options":
                Api(admin.http, token).refused(401, method, re.sub(r"\{\w+\}", "1", path))


def test_openapi_is_self_contained(admin):
    document = admin("GET", "/openapi.json")
    assert "://" not in json.dumps(document)
    names = [spec["operationId"] for _, _, spec in operations(admin)]
    assert len(names) == len(set(names)) > 50
    assert admin.request("GET", "/docs").status_code == 404


@pytest.fixture(scope="module")
def two_groups(admin):
    """All that belongs to the second group has "secret" in its name."""
    app = admin.new_app("mine", "secret")
    admin("POST", f"apps/{app}/channels", {"name": "secret-channel", "version": "2.0.0"})
    admin("PATCH", f"apps/{app}/groups/secret", {"channel": "secret-channel"})
    rollouts = {}
    admin("PUT", "locks/shared", {"slots": 5})
    for group in ("secret", "mine"):
        rollouts[group] = admin("POST", f"apps/{app}/groups/{group}/rollouts", {"version": "2.0.0"})
        admin.fail(app, group, f"{group}-1", 9, f"{group} text", alias=f"{group}-host")
        assert lock(admin, f"{group}-1", "shared").is_success
    assert lock(admin, "secret-1", "secret-lock").is_success
    admin.offer(app, "secret", "secret-2", version="1.0.0-secret")
    for group in ("secret", "mine"):
        admin.offer(app, group, "moved", version="2.0.0")
    admin.as_user("secret-user", f"viewer:{app}/secret")
    eventually(lambda: any("1.0.0-secret" in one["versions"] for one in admin.items("history")))
    # The server's next tick ends this rollout, and writes that to the audit log.
    eventually(lambda: admin("GET", f"rollouts/{rollouts['mine']['id']}")["state"] == "finished")
    return app, rollouts, admin.as_user("insider", f"admin:{app}/mine")


@pytest.mark.costly
def test_a_token_for_one_group_reads_nothing_of_another(admin, two_groups):
    app, rollouts, insider = two_groups
    seen = ""
    for group in ("mine", "secret"):
        values = {"app_id": app, "group_id": group, "machine_id": f"{group}-1"}
        for method, path, spec in operations(admin):
            if method != "GET":
                continue
            url = path.format(**values, rollout_id=rollouts[group]["id"], vulnerability_id=CVE)
            takes = {one["name"] for one in spec.get("parameters", ()) if one["in"] == "query"}
            queries = [{}, *({name: values[name]} for name in takes & values.keys())]
            for query in queries + ([{"search": group}] if "search" in takes else []):
                response = insider.request("GET", url, **query)
                assert response.status_code in (200, 403, 404), (url, response.text)
                assert response.is_success or group == "secret" or url.endswith(("tokens", "hooks"))
                if response.is_success:
                    assert "secret" not in response.text or url == "/openapi.json", (url, query)
                    seen += response.text
    assert all(text in seen for text in ("mine text", "mine-host", "rollout.created"))
    assert insider("GET", "machines")["total"] == 2
    assert insider("GET", "rollouts")["total"] == 1
    assert "checks_total" not in insider.request("GET", "/metrics").text
    assert sum(insider.items("history")[-1]["versions"].values()) <= 2


def test_other_groups_look_the_same_whether_or_not_they_exist(two_groups):
    app, rollouts, insider = two_groups
    for status, route, real, unreal in [
        (403, f"apps/{app}/groups/", "secret", "absent"),
        (404, f"apps/{app}/machines/", "secret-1", "absent"),
        (404, "rollouts/", str(rollouts["secret"]["id"]), "999999"),
    ]:
        message = insider.refused(status, "GET", route + real)
        assert message.replace(real, unreal) == insider.refused(status, "GET", route + unreal)


def test_changes_need_the_role_in_that_group(admin, two_groups):
    app, rollouts, insider = two_groups
    viewer = admin.as_user("reader", "viewer")
    bodies = {
        "create_package": {"version": "3.0.0", "url": "http://127.0.0.1/x"},
        "create_channel": {"name": "new"},
        "create_group": {"id": "new", "channel": "main"},
        "create_token": {"user": "new", "roles": ["admin"]},
        "create_webhook": {"url": "http://127.0.0.1/"},
        "set_lock_slots": {"slots": 1},
    }
    values = {"app_id": app, "group_id": "secret", "rollout_id": rollouts["secret"]["id"]}
    values |= {"machine_id": "secret-1", "holder": "secret-1", "name": "shared", "user": "admin"}
    before = admin("GET", "audit")["total"]
    for method, path, spec in operations(admin):
        if method != "GET" and path != "/api/v1/session":
            url = path.format(**values, version="2.0.0", token_id="1", webhook_id="1")
            body = bodies.get(spec["operationId"], {})
            viewer.refused(403, method, url, body)
            assert insider.request(method, url, body).status_code in (403, 404), (method, url)
    assert admin("GET", "audit")["total"] == before
    insider.refused(403, "PATCH", f"apps/{app}/groups/mine", {"channel": "secret-channel"})


def test_an_operator_steers_but_cannot_change_the_rules(admin):
    app = admin.new_app("g")
    operator, group = admin.as_user("op", f"operator:{app}/*"), f"apps/{app}/groups/g"
    assert operator("PATCH", group, {"policy": {"percent": 10}})["policy"]["percent"] == 10
    operator.refused(403, "PATCH", group, {"policy": {"require_approval": False}})
    assert operator("POST", f"{group}/pause")["paused"]
    policy = admin("PATCH", group, {"policy": {"max_concurrent": 3}})["policy"]
    assert (policy["percent"], policy["follow"], policy["max_concurrent"]) == (10, False, 3)
    assert admin("GET", group)["paused"]
    entry = operator.items("audit", action="group.p*", app_id=app)[0]
    assert (entry["actor"], entry["address"], entry["group_id"]) == ("op", "127.0.0.1", "g")


def test_approval_needs_a_second_person(admin):
    app = admin.new_app("g", require_approval=True)
    first, again, second = (admin.as_user(n, f"operator:{app}/g") for n in ("one", "ONE", "two"))
    rollout = first("POST", f"apps/{app}/groups/g/rollouts", {"version": "2.0.0"})
    assert admin.offer(app, "g", "m") == "approval"
    first.refused(409, "PUT", f"apps/{app}/orders/m", {"version": "2.0.0"})
    for same in (first, again):
        same.refused(409, "POST", f"rollouts/{rollout['id']}/approve")
    assert admin.offer(app, "g", "m") == "approval"
    assert second("POST", f"rollouts/{rollout['id']}/approve")["approved_by"] == "two"
    assert admin.offer(app, "g", "m") == "2.0.0"


@pytest.mark.costly
def test_the_user_who_moved_a_channel_cannot_approve_its_rollout(admin):
    app = admin.new_app("g", require_approval=True, follow=True)
    admin("PATCH", f"apps/{app}/channels/main", {"version": "2.0.0"})
    rollout, *_ = eventually(
        lambda: [one for one in admin.items("rollouts", app_id=app) if one["version"] == "2.0.0"]
    )
    assert "chose 2.0.0" in admin.refused(409, "POST", f"rollouts/{rollout['id']}/approve")
    second = admin.as_user("two", f"admin:{app}/*")
    assert second("POST", f"rollouts/{rollout['id']}/approve")["state"] != "pending"
    admin("POST", f"apps/{app}/packages", {"version": "3.0.0", "url": "http://127.0.0.1/x"})
    admin("POST", f"apps/{app}/channels", {"name": "next", "version": "3.0.0"})
    second("PATCH", f"apps/{app}/groups/g", {"channel": "next"})
    eventually(lambda: admin("GET", f"apps/{app}/groups/g/rollout")["version"] == "3.0.0")
    newest = admin("GET", f"apps/{app}/groups/g/rollout")["id"]
    assert "two chose" in second.refused(409, "POST", f"rollouts/{newest}/approve")


def test_failures_and_waiting_machines_are_grouped(admin):
    app = admin.new_app("g")
    group = f"apps/{app}/groups/g"
    new = {"version": "2.0.0", "plan": {"stop_after_failures": 3}}
    rollout = f"rollouts/{admin('POST', f'{group}/rollouts', new)['id']}"
    for name, code in (("a", 9), ("b", 9), ("c", 44)):
        admin.fail(app, "g", name, code, f"text {code}", alias=f"host-{name}")
    assert admin.offer(app, "g", "d") == "stopped"
    for route in (group, rollout):
        found = admin.items(f"{route}/failures")
        assert [(f["cause"], f["machines"]) for f in found] == [
            ("download failed", 2),
            ("rolled back", 1),
        ]
        assert found[1]["examples"] == [{"id": "c", "alias": "host-c"}]
    assert any(
        one["reason"] == "stopped" and one["text"] for one in admin.items(f"{group}/waiting")
    )
    assert sum(one["events"] for one in admin.items("event-counts", app_id=app)) == 3
    metrics = admin.request("GET", "/metrics").text
    assert f'_rollout_state{{app="{app}",group="g",version="2.0.0",state="stopped"}} 1\n' in metrics
    assert f'update_server_machines{{app="{app}",group="g",state="failed"}} 2\n' in metrics
    assert admin("POST", f"{rollout}/reset", {"retry": True})["state"] == "running"
    assert admin.offer(app, "g", "a") == "2.0.0"
    assert admin.items(f"{rollout}/failures")[0]["machines"] == 2


def test_machines_are_found_and_exported_whatever_their_text(admin):
    app = admin.new_app("g")
    names = {"a/order": "=1+1", "100%": '<b>"x",y', "a_b?#": "é;@SUM(A1)", "axb": "-2"}
    for name, alias in names.items():
        admin.offer(app, "g", name, alias=alias, version='1"\\')
        assert admin("GET", f"apps/{app}/machines/{quote(name, safe='')}")["alias"] == alias
    for search, expected in (("%", ["100%"]), ("A_B", ["a_b?#"]), ("sum(", ["a_b?#"])):
        assert [one["id"] for one in admin.items("machines", app_id=app, search=search)] == expected
    page = admin("GET", "machines", app_id=app, limit=1, offset=3, sort="-last_seen")
    assert (page["total"], page["items"][0]["id"]) == (4, "a/order")
    exported = admin("GET", "exports/machines", app_id=app, format="json")
    assert {one["id"]: one["alias"] for one in exported} == names
    response = admin.request("GET", "exports/machines", app_id=app)
    assert response.headers["X-Content-Type-Options"] == "nosniff"
    aliases = {row["alias"] for row in csv.DictReader(io.StringIO(response.text))}
    assert aliases == {"'=1+1", '<b>"x",y', "é;'@SUM(A1)", "'-2"}
    assert f'{{app="{app}",group="g",version="other"}} 4' in admin.request("GET", "/metrics").text
    admin("PUT", f"apps/{app}/orders/a%2Forder", {"version": "2.0.0"})
    assert admin.offer(app, "g", "a/order") == "2.0.0"
    admin("DELETE", f"apps/{app}/machines/a%2Forder")
    assert admin("GET", "machines", app_id=app)["total"] == 3
    assert f'{{app="{app}",group="g",version="other"}} 3' in admin.request("GET", "/metrics").text
    admin("DELETE", f"apps/{app}")
    assert f'app="{app}"' not in admin.request("GET", "/metrics").text


@pytest.mark.costly
def test_an_export_has_every_row_once(admin):
    app = admin.new_app("g")
    names = [f"m{number}" for number in range(BATCH_ROWS + 6)]
    with ThreadPoolExecutor(64) as pool:
        list(pool.map(lambda name: admin.omaha(app, "g", name), names))
    exported = admin("GET", "exports/machines", app_id=app, format="json")
    assert sorted(one["id"] for one in exported) == sorted(names)
    assert admin("GET", "exports/events", app_id=app, kind="failed", format="json") == []


def test_formulas_become_text():
    for text in ("=A1", " =A1", "+1", "@x", "\t=1", "\r1", "\uff1d1"):
        assert cell(text).startswith("'")
    assert [cell(value) for value in ("a-b", -1, None, True)] == ["a-b", "-1", "", "true"]


def test_machine_credentials(admin):
    app = admin.new_app("closed", "other")
    admin("PATCH", f"apps/{app}/groups/closed", {"require_credential": True})
    right = admin.as_user("closed-machines", f"machine:{app}/closed")
    for wrong in (Api(admin.http, ""), admin, admin.as_user("others", f"machine:{app}/other")):
        assert wrong.omaha(app, "closed", "m").status_code == 401
    assert admin("GET", "machines", app_id=app)["total"] == 0
    assert right.omaha(app, "closed", "m").is_success
    admin("DELETE", "users/closed-machines")
    assert right.omaha(app, "closed", "m").status_code == 401


def test_tokens_expire_and_the_last_admin_stays(admin):
    brief = admin("POST", "tokens", {"user": "brief", "roles": ["admin"], "expires_in": 0.001})
    assert "expired" in Api(admin.http, brief["token"]).refused(401, "GET", "whoami")
    assert "last admin" in admin.refused(409, "DELETE", "users/admin")
    everything = admin.request("GET", "tokens").text + admin.request("GET", "exports/audit").text
    assert brief["id"] in everything and "upd_" not in everything


@pytest.mark.costly
def test_webhooks_are_signed_filtered_retried_and_in_order(admin):
    app = admin.new_app("g", "other")
    with receiver() as hook:
        hook.statuses = [503]
        new = {"url": f"{hook.url}/hidden", "actions": ["group.*paused"], "secret": "key"}
        created = admin("POST", "webhooks", new | {"app_id": app, "group_id": "g"})
        for route in ("other/pause", "g/rollouts", "g/pause", "g/unpause"):
            admin("POST", f"apps/{app}/groups/{route}")
        eventually(lambda: len(hook.posts) == 3 and not admin.items("webhooks")[0]["pending"])
    actions = [json.loads(body)["action"] for _, body in hook.posts]
    assert actions == ["group.paused", "group.paused", "group.unpaused"]
    signature, body = hook.posts[-1]
    assert signature == "sha256=" + hmac.new(b"key", body, "sha256").hexdigest()
    assert admin("POST", f"webhooks/{created['id']}/test")["error"]
    assert "hidden" not in admin.request("GET", "audit").text
    admin("DELETE", f"webhooks/{created['id']}")


def test_objects_in_use_are_not_deleted(admin):
    app = f"apps/{admin.new_app('g')}"
    rollout = admin("POST", f"{app}/groups/g/rollouts", {"version": "2.0.0"})
    for route in ("packages/1.0.0", "packages/2.0.0", "channels/main"):
        admin.refused(409, "DELETE", f"{app}/{route}")
    admin("POST", f"rollouts/{rollout['id']}/cancel")
    admin("DELETE", f"{app}/packages/2.0.0")
    admin("DELETE", app)
    admin.refused(404, "GET", f"{app}/groups")


def test_the_signed_application_offers_only_signed_releases(admin):
    packages = admin.as_user("alpha-team", "viewer:alpha").items("apps/os/packages")
    assert [(one["version"], one["url"]) for one in packages] == [("2.0.0", ""), ("1.0.0", "")]
    admin.refused(
        409, "POST", "apps/os/packages", {"version": "3.0.0", "url": "http://127.0.0.1/x"}
    )
    admin.refused(409, "DELETE", "apps/os")
    admin.refused(400, "PATCH", "apps/os/channels/alpha", {"version": "3.0.0"})
    channel = admin("POST", "apps/os/channels", {"name": "old", "version": "1.0.0"})
    assert (channel["source"], channel["version"], channel["pinned"]) == ("alpha", "1.0.0", True)
    assert admin("PATCH", "apps/os/channels/old", {"version": None})["version"] == "2.0.0"


def test_machines_without_a_fix_are_found(admin):
    admin("POST", "apps/os/groups", {"id": "exposed", "channel": "alpha"})
    for version in ("1.0.0", "2.0.0"):
        admin.offer(OS_APP_ID, "exposed", version, version=version, board="x86_64-default")
    found = admin("GET", f"vulnerabilities/{CVE}", group_id="exposed")
    assert ([each["id"] for each in found["items"]], found["free"]) == (["1.0.0"], 1)


def test_bad_input_gets_one_clear_error(admin):
    app = f"apps/{admin.new_app('g')}"
    group, before = f"{app}/groups/g", admin("GET", "audit")["total"]
    for method, route, body, expected in [
        ("PATCH", group, {"policy": {"max_concurent": 1}}, "unknown key policy.max_concurent"),
        ("PATCH", group, {"policy": {"percent": 101}}, "between 0 and 100"),
        ("PATCH", group, {"policy": {"timezone": "Mars/Base"}}, "not a time zone"),
        ("PATCH", group, {"label": "a\0"}, "NUL"),
        ("POST", f"{group}/rollouts", {"plan": {"stages": [{"percent": 1, "wait": 1}]}}, "wait"),
        ("POST", f"{group}/rollouts", {"plan": {"stages": [{"percent": 5}] * 2}}, "higher"),
        ("POST", f"{group}/rollouts", {"version": "9.9.9"}, "no package 9.9.9"),
        ("POST", f"{group}/pause", {"until": 1}, "takes no body"),
        ("POST", f"{app}/groups", {"id": "a/b", "channel": "main"}, "not a valid name"),
        ("POST", f"{app}/packages", {"version": "3.0", "url": "http://127.0.0.1/"}, "a file"),
        ("POST", "tokens", {"user": "x", "roles": ["root"]}, "not a role"),
        ("POST", "tokens", {"user": "x", "roles": ["viewer:"]}, "not a role"),
        ("POST", "tokens", {"user": "x", "roles": ["machine", "admin"]}, "other roles"),
        ("POST", "tokens", {"user": "Server", "roles": ["admin"]}, "reserved"),
        ("POST", "webhooks", {"url": "file:///x"}, "not an http"),
        ("POST", "webhooks", {"url": "http://127.0.0.1/", "actions": ["rolout.*"]}, "no action"),
        ("GET", "machines?group=g", None, "unknown query parameter group"),
        ("GET", "groups?app_id=x", None, "unknown query parameter app_id"),
        ("GET", "machines?search=%00", None, "NUL"),
        ("GET", "machines?limit=0", None, "limit: "),
        ("GET", "history?start=nan", None, "start: "),
        ("GET", f"rollouts/{10**30}", None, "rollout_id: "),
    ]:
        assert expected in admin.refused(400, method, route, body)
    admin.refused(404, "POST", "tokens", {"user": "x", "roles": ["viewer:typo"]})
    admin.refused(409, "POST", f"{app}/groups", {"id": "g", "channel": "main"})
    admin.refused(413, "PATCH", group, {"label": "x" * 70_000})
    assert admin("GET", "audit")["total"] == before


def test_bodies_as_curl_sends_them(admin):
    def patch(body):
        headers = {"Content-Type": "application/x-www-form-urlencoded"}
        return admin.http.patch(
            "/api/v1/apps/os", content=body, headers=headers, auth=("", admin.token)
        )

    assert patch(b'\xef\xbb\xbf{"description": "x"}\r\n').json()["description"] == "x"
    for body in (b"{", b"\xff", b"[" * 5000, b'{"label": "\\ud800"}', b""):
        assert patch(body).status_code == 400


def test_a_repeated_pause_holds_the_orders_since_the_first(admin):
    app = admin.new_app("g")
    admin.offer(app, "g", "m")
    admin("POST", f"apps/{app}/groups/g/pause")
    admin("PUT", f"apps/{app}/orders/m", {"version": "2.0.0"})
    assert admin.offer(app, "g", "m") == "2.0.0"
    admin("POST", f"apps/{app}/groups/g/pause")
    assert admin.offer(app, "g", "m") == "paused"
