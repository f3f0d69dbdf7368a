import errno

import pytest

from services.containers.api import routes
from services.containers.api.errors import ApiError, Invalid
from services.containers.api.messages import Request, known_fields
from services.containers.api.testkit import route


@pytest.mark.parametrize("entry", routes.ROUTES, ids=lambda entry: f"{entry.method} {entry.path}")
def test_every_route_is_reachable_and_has_its_handler(entry):
    assert routes.find(entry.method, entry.path)[0] is entry
    assert callable(entry.load())


@pytest.mark.parametrize(
    ("pattern", "path", "params"),
    [
        ("/a/{id}", "/a/x%2Fy%20z", {"id": "x/y z"}),
        ("/a/{id}", "/a/", None),
        ("/a/{id}", "/a/x/y", None),
        ("/a/{id}/b/{ref...}", "/a/x/b/feature/one", {"id": "x", "ref": "feature/one"}),
    ],
)
def test_matching(pattern, path, params):
    assert routes.Route("GET", pattern, "", "").match(path) == params


def test_a_full_disk_is_one_line():
    def handler(request):
        raise OSError(errno.ENOSPC, "No space left on device", "/var/x")

    with pytest.raises(ApiError, match=r"^/var/x: No space left on device$"):
        routes.handle(Request("PUT", "/a"), [route("PUT", "/a", handler)])


@pytest.mark.parametrize("body", [b"", b" \r\n", b"null", b"\xef\xbb\xbf{}"])
def test_empty_bodies(body):
    assert Request("PUT", "/", body=body).json() == {}


@pytest.mark.parametrize("body", [b"{", b"[]", b"\xff", b"[" * 100_000], ids=len)
def test_malformed_bodies(body):
    with pytest.raises(Invalid):
        Request("PUT", "/", body=body).json()


def test_fields_match_in_any_case_and_unknown_ones_are_refused():
    assert known_fields({"image": "a", "Port": None}, "it", Image=str, Port=int) == {"Image": "a"}
    for document in ({"Imag": "a"}, {"Image": 1}, {"Port": True}, []):
        with pytest.raises(Invalid):
            known_fields(document, "it", Image=str, Port=int)
