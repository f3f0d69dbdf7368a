import json

import pytest

from services.containers.api.errors import Conflict, Invalid
from services.containers.api.messages import Request
from services.containers.api.routes import handle
from services.containers.deploy import record, routes
from services.containers.deploy import routes as deploy_routes
from services.containers.host import local_images, paths


@pytest.fixture(autouse=True)
def _root(tmp_path, monkeypatch):
    monkeypatch.setattr(paths, "ROOT", tmp_path)


def put(path, body):
    handle(Request("PUT", f"/deployment/{path}", body=json.dumps(body).encode()))


def test_a_lease_excludes_others_until_it_ends(monkeypatch):
    put("app/lease", {"Token": "a"})
    put("app/lease", {"Token": "a"})
    put("other/lease", {"Token": "b"})
    handle(Request("DELETE", "/deployment/app/lease", {"token": "b"}))
    with pytest.raises(Conflict, match="another command is changing"):
        put("app/lease", {"Token": "b"})
    handle(Request("DELETE", "/deployment/app/lease", {"token": "a"}))
    put("app/lease", {"Token": "b"})
    monkeypatch.setattr(routes, "LEASE_S", 0)
    put("app/lease", {"Token": "c"})


def test_a_plan_from_an_older_record_gets_no_lease():
    put("app", record.to_json(record.Record("app", serial=2)))
    assert (paths.real(paths.DEPLOYMENTS) / "app.json").stat().st_mode & 0o777 == 0o600
    with pytest.raises(Conflict, match="has just changed"):
        put("app/lease", {"Token": "a", "Serial": 1})
    put("app/lease", {"Token": "a", "Serial": 2})


@pytest.mark.parametrize("path", ["app", "..%2Fapp"])
def test_only_records_are_stored(path):
    with pytest.raises(Invalid):
        put(path, {"Format": 1})


@pytest.mark.parametrize(
    ("timestamp", "expected"),
    [
        ("1970-01-01T00:00:01.000000789Z", 1_000_000_789),
        ("1970-01-01T01:00:02.5+01:00", 2_500_000_000),
        ("1970-01-01T00:00:03Z", 3_000_000_000),
    ],
)
def test_an_images_time_has_all_its_digits(monkeypatch, timestamp, expected):
    image = local_images.Image("a" * 64, tags=("localhost/web:latest",), created=timestamp)
    monkeypatch.setattr(local_images, "find_image", lambda name: image)
    assert deploy_routes._image("web") == {"Id": image.id, "Created": expected, "Built": True}
