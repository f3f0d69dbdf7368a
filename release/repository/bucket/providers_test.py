"""No test here sends a request to a bucket: opening one only looks at the environment."""

import json
import os
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from urllib.parse import parse_qs

import pytest

from release.repository.bucket import BucketError, google, headers, path_at, providers
from release.repository.bucket.testkit_memory import Connection
from tests.harness.servers import in_thread


@pytest.fixture(autouse=True)
def _no_credentials(monkeypatch, tmp_path):
    for name in list(os.environ):
        if name.startswith(("AWS_", "AZURE_", "GOOGLE_", "STRAKE_INSTANCE")):
            monkeypatch.delenv(name)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")


@pytest.mark.parametrize(
    ("url", "shown"),
    [
        ("s3://acme-os/a/b/", "s3://acme-os/a/b"),
        ("GS://acme/", "gs://acme"),
        ("az://$web", "az://$web"),
    ],
)
def test_urls(url, shown):
    assert str(path_at(url)) == shown


@pytest.mark.parametrize(
    "url", ["s3://", "s3:///a", "s3://key:hunter2@b/x", "s3://acme/../x", "az://acme/x?sig=hunter2"]
)
def test_malformed_urls_are_refused_without_showing_secrets(url):
    with pytest.raises(BucketError) as caught:
        path_at(url)
    assert "hunter2" not in caught.value.render()


def test_a_bucket_path_never_becomes_a_local_one():
    path = Connection().path() / "metadata"
    for use in (os.fspath, Path, Path.mkdir, lambda each: Path("/tmp") / each):
        with pytest.raises((TypeError, AttributeError)):
            use(path)
    with pytest.raises(ValueError, match="is not inside"):
        path / "../other"


@pytest.mark.parametrize("scheme", providers.SCHEMES)
def test_missing_credentials_are_named_at_once(scheme, monkeypatch):
    monkeypatch.setenv("AZURE_STORAGE_ACCOUNT_NAME", "dummy")
    with pytest.raises(BucketError, match="there are no credentials") as caught:
        providers.connect(scheme, "acme")
    assert providers.INSTANCE_IDENTITY in caught.value.hint


def test_an_aws_profile_gives_the_keys_the_region_and_the_endpoint(tmp_path, monkeypatch):
    (tmp_path / ".aws").mkdir()
    (tmp_path / ".aws/config").write_text(
        "[profile ci]\nregion = eu-west-1\nendpoint_url = http://127.0.0.1:1\n"
        "aws_access_key_id = dummy\naws_secret_access_key = dummy\n"
    )
    monkeypatch.setenv("AWS_PROFILE", "ci")
    store = providers.connect("s3", "acme")
    assert (store.config["region"], store.config["endpoint"]) == ("eu-west-1", "http://127.0.0.1:1")
    assert store.credential_provider()["access_key_id"] == "dummy"
    monkeypatch.setenv("AWS_PROFILE", "misspelled")
    with pytest.raises(BucketError, match="misspelled"):
        providers.connect("s3", "acme")


def test_a_job_token_is_exchanged_for_that_of_a_google_service_account(tmp_path, monkeypatch):
    seen = {}
    replies = {
        "/job": {"value": "job"},
        "/token": {"access_token": "federated", "expires_in": 3600},
        "/account": {"accessToken": "final", "expireTime": "2099-01-01T00:00:00Z"},
    }

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            seen[self.path] = self.headers.get("Authorization"), parse_qs(body.decode())
            self.send_response(200)
            self.end_headers()
            self.wfile.write(json.dumps(replies[self.path]).encode())

        def do_POST(self):
            self.do_GET()

    with HTTPServer(("127.0.0.1", 0), Handler) as server, in_thread(server):
        url = f"http://127.0.0.1:{server.server_port}"
        layout = {"type": "json", "subject_token_field_name": "value"}
        account = {
            "type": "external_account",
            "audience": "pool",
            "subject_token_type": "urn:ietf:params:oauth:token-type:jwt",
            "token_url": f"{url}/token",
            "credential_source": {"url": f"{url}/job", "format": layout},
        }
        assert google.exchange(account)[0] == "federated"
        account["service_account_impersonation_url"] = f"{url}/account"
        (tmp_path / "account.json").write_text(json.dumps(account))
        monkeypatch.setenv("GOOGLE_APPLICATION_CREDENTIALS", str(tmp_path / "account.json"))
        assert providers.connect("gs", "acme").credential_provider()["token"] == "final"
    assert seen["/token"][1]["subject_token"] == ["job"]
    assert seen["/account"][0] == "Bearer federated"


@pytest.mark.parametrize(
    ("name", "is_immutable"),
    [
        ("timestamp.json", False),
        ("index.json", False),
        ("index.html", False),
        (f"key-{'a' * 64}.sigstore.json", False),
        ("12.snapshot.json", True),
        (f"{'a' * 64}.acme.efi", True),
        ("a" * 64, True),
    ],
)
def test_only_names_that_never_change_are_cached(name, is_immutable):
    assert ("immutable" in headers.cache_control(name)) == is_immutable


def test_a_profiles_services_section_and_its_login_session(tmp_path, monkeypatch):
    (tmp_path / ".aws").mkdir()
    (tmp_path / ".aws/config").write_text(
        "[default]\nservices = own\nlogin_session = arn:aws:iam::1:user/dummy\n"
        "[services own]\ns3 =\n  endpoint_url = http://127.0.0.1:1\n"
    )
    with pytest.raises(BucketError, match="aws login") as caught:
        providers.connect("s3", "acme")
    assert "export-credentials" in caught.value.hint
    for name in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"):
        monkeypatch.setenv(name, "dummy")
    assert providers.connect("s3", "acme").config["endpoint"] == "http://127.0.0.1:1"
