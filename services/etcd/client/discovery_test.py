import uuid

import pytest

from services.etcd.client.discovery import Discovery, check_url, has_token
from services.etcd.client.errors import DiscoveryError
from services.etcd.client.testkit import cluster
from services.etcd.v2.client.testkit import reply, server
from tests.harness import ports


@pytest.fixture(scope="module")
def keys(tmp_path_factory):
    with cluster(tmp_path_factory.mktemp("v2"), options={"enable-v2": "true"}) as running:
        yield f"{running[0].client_url}/v2/keys"


def test_entries_are_in_the_order_of_registration_and_are_never_replaced(keys):
    token = Discovery(f"{keys}/{uuid.uuid4().hex}/", proxies={})
    for key, entry in (("_config/size", "3"), ("b", "first"), ("a", "second"), ("b", "again")):
        token.register(key, entry)
    assert token.size() == 3
    assert list(token.entries().items()) == [("b", "first"), ("a", "second")]


def test_only_an_unreachable_service_is_transient_and_no_error_has_the_token(keys):
    closed = f"http://127.0.0.1:{ports.reserve_one()}"
    for service, transient in ((keys, False), (closed, True)):
        with pytest.raises(DiscoveryError) as caught:
            Discovery(f"{service}/sesame", proxies={}).size()
        assert caught.value.transient is transient
        assert "sesame" not in caught.value.render()


def test_urls():
    assert has_token(check_url(" http://a:1/token/\n"))
    assert not has_token("http://a:1/new?size=3")
    with pytest.raises(DiscoveryError):
        check_url("http://a:port/token")


@pytest.mark.parametrize("status", [301, 302, 307, 308])
def test_a_registration_follows_a_redirect(status):
    with (
        server(reply(201, {})) as service,
        server(reply(status, location=f"{service.url}/token/1f")) as front,
    ):
        Discovery(f"{front.url}/token", proxies={}).register("1f", "a=http://a:1")
    assert service.requests[0].startswith(b"PUT /token/1f ") and b"value=a" in service.requests[0]
