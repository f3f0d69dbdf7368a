"""Tests of `gear trust` against files in a temporary root."""

import base64
import json
from types import SimpleNamespace

import pytest
import yaml

from services.containers.api.messages import Request
from services.containers.api.routes import handle
from services.containers.trust import keys, names, routes
from services.lib.errors import StrakeError
from services.lib.machine import image_policy
from services.lib.machine.image_policy import ACCEPT, REJECT
from tests.harness.mocks.signed_images import GpgKey, SigstoreKey

COSIGN, OTHER_COSIGN, GPG = SigstoreKey("one"), SigstoreKey("two"), GpgKey("one")
OWNERS = {
    "default": [ACCEPT],
    "transports": {
        "docker": {
            "bad.example.org": [REJECT],
            "own.example.org": [{"type": "signedBy", "keyType": "GPGKeys", "keyPath": "/own.gpg"}],
        },
        "docker-daemon": {"": [ACCEPT]},
    },
}


@pytest.fixture
def podman(monkeypatch):
    state = SimpleNamespace(version="5.4.2", images=[])

    def run(*words):
        return SimpleNamespace(
            text=f"podman version {state.version}", stdout=json.dumps(state.images)
        )

    monkeypatch.setattr(routes.podman, "run", run)
    return state


@pytest.fixture
def etc(tmp_path, monkeypatch, podman):
    monkeypatch.setattr(routes, "ROOT", tmp_path)
    directory = tmp_path / "etc/containers"
    (directory / "registries.d").mkdir(parents=True)
    (directory / "policy.json").write_text(json.dumps(OWNERS))
    return directory


def put(prefix, key=b"", **fields):
    body = {"Prefix": prefix, "Key": base64.b64encode(key).decode(), **fields}
    return handle(Request("PUT", "/trust", body=json.dumps(body).encode())).data


def delete(**query):
    return handle(Request("DELETE", "/trust", query=query)).data


def policy(etc):
    return image_policy.read(etc.parent.parent)


def snapshot(etc):
    return {path: path.read_bytes() for path in etc.rglob("*") if path.is_file()}


def locations(etc):
    return yaml.safe_load((etc / "registries.d/gear.yaml").read_text())


def test_the_first_key_refuses_everything_else_and_the_last_removal_undoes_it(etc):
    put("example.org/a", COSIGN.public)
    put("example.org/b", GPG.public, Lookaside="https://example.org/signatures/")
    found = policy(etc)
    assert found["default"] == [REJECT]
    assert OWNERS["transports"]["docker"].items() <= found["transports"]["docker"].items()
    [sigstore] = found["transports"]["docker"]["example.org/a"]
    assert sigstore["signedIdentity"] == {"type": "matchRepository"}
    assert (etc.parent.parent / sigstore["keyPath"][1:]).read_bytes() == COSIGN.public
    assert locations(etc)["docker"] == {
        "example.org/a": {"use-sigstore-attachments": True},
        "example.org/b": {"lookaside": "https://example.org/signatures"},
    }
    delete(prefix="example.org/a")
    assert policy(etc)["default"] == [REJECT]
    assert list(locations(etc)["docker"]) == ["example.org/b"]
    delete(prefix="example.org/b", key=GPG.fingerprint[-16:])
    assert policy(etc) == OWNERS
    assert list(snapshot(etc)) == [etc / "policy.json"]


def test_the_owners_default_is_kept(etc):
    (etc / "policy.json").write_text(json.dumps({"default": [REJECT]}))
    put("example.org", COSIGN.public)
    delete(prefix="example.org")
    assert policy(etc) == {"default": [REJECT]}


def test_the_same_key_in_any_spelling_changes_nothing(etc):
    put("example.org/a", COSIGN.public)
    put("example.org/b", GPG.public)
    before = snapshot(etc)
    put("docker://example.org/a/", b"\xef\xbb\xbf" + COSIGN.public.replace(b"\n", b" \r\n  "))
    put("example.org/b", GPG.binary)
    put("example.org/b", GPG.public.decode().replace("\n", "\r\n").encode())
    assert snapshot(etc) == before


def test_keys_of_one_prefix_are_alternatives_and_a_shared_key_outlives_one_prefix(etc):
    put("example.org/a", COSIGN.public + OTHER_COSIGN.public)
    put("example.org/b", COSIGN.public)
    [requirement] = policy(etc)["transports"]["docker"]["example.org/a"]
    assert len(requirement["keyPaths"]) == 2
    delete(prefix="example.org/a")
    assert [path.read_bytes() for path in etc.glob("trusted-keys/*.pub")] == [COSIGN.public]


@pytest.mark.parametrize(
    ("prefix", "key", "fields", "message"),
    [
        ("nginx", COSIGN.public, {}, "does not begin with a registry"),
        ("example.org/a:1", COSIGN.public, {}, "not a valid prefix"),
        ("https://example.org", COSIGN.public, {}, "not a valid prefix"),
        ("example.org/../x", COSIGN.public, {}, "not a valid prefix"),
        ("", COSIGN.public, {}, "give either --prefix"),
        ("example.org/b", b"", {}, "give either a key"),
        ("example.org/b", b"hello", {}, "not a sigstore or GPG public key"),
        ("example.org/b", b"-----BEGIN ENCRYPTED SIGSTORE PRIVATE KEY-----", {}, "private key"),
        ("example.org/b", COSIGN.public.replace(b"MF", b"XX"), {}, "damaged"),
        ("example.org/b", GpgKey("old", lifetime=1).public, {}, "has expired"),
        ("example.org/b", COSIGN.public, {"Lookaside": "https://x"}, "for GPG keys only"),
        ("example.org/b", GPG.public, {"Lookaside": "x\ny"}, "is not an https"),
        ("example.org/a", GPG.public, {}, "two kinds"),
        ("example.org/a", OTHER_COSIGN.public, {}, "only one sigstore key"),
        ("example.org/a", b"", {"Unsigned": True}, "has a trusted key"),
        ("own.example.org", GPG.public, {}, "gear did not write"),
        ("bad.example.org", b"", {"Unsigned": True}, "gear did not write"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_bad_input_changes_nothing(etc, podman, prefix, key, fields, message):
    podman.version = "4.4.1"
    put("example.org/a", COSIGN.public)
    before = snapshot(etc)
    with pytest.raises(StrakeError, match=message):
        put(prefix, key, **fields)
    assert snapshot(etc) == before


@pytest.mark.parametrize("prefix", ["own.example.org", "bad.example.org", "none.example.org"])
def test_the_owners_rules_are_not_removed(etc, prefix):
    with pytest.raises(StrakeError, match=prefix):
        delete(prefix=prefix)
    assert policy(etc) == OWNERS


def test_exemptions_come_and_go(etc):
    put("docker.io/library", Unsigned=True)
    put("", Unsigned=True, Archives=True)
    assert policy(etc)["transports"]["docker-archive"] == {"": [ACCEPT]}
    delete(prefix="index.docker.io/library")
    delete(archives="1")
    assert policy(etc) == OWNERS


def test_a_scope_of_the_owners_file_is_never_defined_twice(etc):
    own = etc / "registries.d/own.yaml"
    own.write_text("docker:\n  example.org/a: {sigstore: 'https://own'}\n")
    put("example.org/a", COSIGN.public)
    assert locations(etc) == {"docker": {"example.org": {"use-sigstore-attachments": True}}}
    delete(prefix="example.org/a")
    with pytest.raises(StrakeError, match=r"own\.yaml already has settings"):
        put("example.org/a", GPG.public, Lookaside="https://other")
    rules = put("example.org/a", GPG.public)["Rules"]
    assert [rule["Lookaside"] for rule in rules if "Fingerprint" in rule] == ["https://own"]
    assert list(own.parent.iterdir()) == [own]


def test_stored_images_that_predate_the_policy_are_named(etc, podman):
    podman.images = [{"Names": ["docker.io/library/nginx:1", "localhost/mine:1"]}, {}]
    [warning] = put("example.org", COSIGN.public)["Warnings"]
    assert "stored: docker.io/library/nginx:1;" in warning


def test_a_gpg_key_has_its_fingerprint_and_owner():
    [key] = keys.parse(GPG.public, "key")
    assert (key.fingerprint, key.owner) == (GPG.fingerprint, "one <one@example.org>")


@pytest.mark.parametrize(
    ("image", "name"),
    [
        ("nginx", "docker.io/library/nginx:latest"),
        ("team/app:1", "docker.io/team/app:1"),
        ("registry-1.docker.io/nginx@sha256:0", "docker.io/library/nginx@sha256:0"),
        ("host:5000/app", "host:5000/app:latest"),
    ],
)
def test_names_are_qualified_as_podman_does(image, name):
    assert names.qualified(image) == name
