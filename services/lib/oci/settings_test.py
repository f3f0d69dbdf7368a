"""podman's settings: registries.conf, certs.d and auth.json."""

import base64
import json
from dataclasses import replace

import pytest

from services.lib.oci import challenge, logins
from services.lib.oci.endpoints import Endpoint, Places, endpoints, tls_context
from services.lib.oci.reference import OciError, parse

WANTED = parse("oci://reg.example.org/team/os:v1")
CONF = "etc/containers/registries.conf"
AUTH = "etc/containers/auth.json"


@pytest.fixture
def places(tmp_path):
    return Places(tmp_path / "etc", tmp_path / "run", tmp_path / "home", {"PATH": str(tmp_path)})


@pytest.fixture
def write(tmp_path):
    def written(name, content):
        path = tmp_path / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(content if isinstance(content, str) else json.dumps(content))
        return path

    return written


def auths(*keys):
    return {
        "auths": {key: {"auth": base64.b64encode(f"me:{key}".encode()).decode()} for key in keys}
    }


def test_the_longest_prefix_selects_mirrors_and_location(places, write):
    write(CONF, '[[registry]]\nlocation = "reg.example.org"\nblocked = true\n')
    write(
        f"{CONF}.d/team.conf",
        '\ufeff[[registry]]\r\nprefix = "reg.example.org/team"\nlocation = "new:5000/t"\n'
        '[[registry.mirror]]\nlocation = "near"\ninsecure = true\n'
        '[[registry.mirror]]\nlocation = "pinned"\npull-from-mirror = "digest-only"\n',
    )
    assert endpoints(WANTED, places) == [
        Endpoint(parse("oci://near/os:v1"), insecure=True),
        Endpoint(parse("oci://new:5000/t/os:v1")),
    ]
    assert endpoints(WANTED, places, push=True) == [Endpoint(WANTED)]
    with pytest.raises(OciError, match="is blocked in"):
        endpoints(parse("oci://reg.example.org/teams"), places)


def test_a_wildcard_covers_subdomains(places, write):
    write(CONF, '[[registry]]\nprefix = "*.example.org"\ninsecure = true\n')
    assert endpoints(WANTED, places) == [Endpoint(WANTED, insecure=True)]
    assert not endpoints(parse("oci://badexample.org/os"), places)[0].insecure


@pytest.mark.parametrize(
    ("name", "text"),
    [
        (CONF, "[[registry"),
        (CONF, "[[registry]]\ninsecure = true"),
        (CONF, '[[registry]]\nprefix = "reg.example.org"\nlocation = "https://x"'),
        (AUTH, "{"),
        (AUTH, "[]"),
        (AUTH, '{"auths": {"reg.example.org": {"auth": "c2VjcmV0"}}}'),
        ("etc/containers/certs.d/reg.example.org/ca.crt", "junk"),
        ("etc/docker/certs.d/reg.example.org/client.cert", "junk"),
    ],
)
def test_a_malformed_file_is_named(places, write, name, text):
    def use_all():
        logins.find(WANTED, places)
        tls_context(endpoints(WANTED, places)[0], places)

    path = write(name, text)
    with pytest.raises(OciError, match=str(path)):
        use_all()


def test_the_first_file_and_its_closest_entry_give_the_login(places, write):
    assert logins.find(WANTED, places) is None
    write("etc/ostree/auth.json", auths("https://reg.example.org/v1/"))
    write(AUTH, auths("reg.example.org/other", "reg.example.org:5000"))
    assert logins.find(WANTED, places).password == "https://reg.example.org/v1/"
    write("home/.config/containers/auth.json", auths("reg.example.org", "reg.example.org/team"))
    assert logins.find(WANTED, places).password == "reg.example.org/team"
    assert logins.find(WANTED, replace(places, auth_file=str(write("own", "")))) is None
    with pytest.raises(OciError, match="cannot be read"):
        logins.find(WANTED, replace(places, auth_file=str(places.etc / "missing")))


def test_docker_hub_has_several_names(places, write):
    write("home/.docker/config.json", auths("https://index.docker.io/v1/"))
    assert logins.find(parse("oci://docker.io/team/os"), places).user == "me"


@pytest.mark.parametrize(
    ("name", "content"),
    [
        (AUTH, {"credHelpers": {"reg.example.org": "vault"}}),
        (AUTH, {"auths": {"reg.example.org": {}}, "credsStore": "vault"}),
        (CONF, 'credential-helpers = ["vault"]'),
    ],
)
def test_a_credential_helper_is_asked(places, write, name, content):
    write(name, content)
    with pytest.raises(OciError, match="docker-credential-vault gave no login"):
        logins.find(WANTED, places)
    script = '#!/bin/sh\nread -r host; echo "{\\"Username\\": \\"u\\", \\"Secret\\": \\"$host\\"}"'
    write("docker-credential-vault", script).chmod(0o755)
    assert logins.find(WANTED, places).password == "reg.example.org"
    write("docker-credential-vault", "#!/bin/sh\necho credentials not found in keychain; exit 1")
    assert logins.find(WANTED, places) is None


def test_challenges_in_any_spelling():
    assert challenge.parse(
        ['BASIC realm="a, \\"b\\""', 'Bearer Realm=https://t/x , scope="repository:a:pull,push"']
    ) == {
        "basic": {"realm": 'a, "b"'},
        "bearer": {"realm": "https://t/x", "scope": "repository:a:pull,push"},
    }
