import json
import subprocess
import time

import pytest
import yaml
from click.testing import CliRunner
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec

from cli.commands.system.cluster import cluster
from cli.commands.system.config import config
from services.cluster.ca import token
from services.cluster.ca.seed import MemberSeed
from services.cluster.setup.testkit import foreign_ca
from services.lib import files
from services.lib.certificates import pki

MEMBERS = "--members=192.0.2.1,192.0.2.2, one.example"
SSH_KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAI" + "A" * 43 + ' a: "b" #c'


@pytest.fixture(autouse=True)
def _in_directory(tmp_path, monkeypatch):
    monkeypatch.setenv("STRAKE_CALLER_DIR", str(tmp_path))


def init(*arguments, name="prod"):
    return CliRunner().invoke(cluster, ["init", name, *arguments])


def seed_in(path):
    return yaml.safe_load(path.read_text())["write_files"][0]["content"]


def test_files_and_output(tmp_path):
    options = "--certificate-lifetime=5m --token-lifetime=1d12h --metadata=role=web --grant=/app/"
    result = init(MEMBERS, *options.split(), "--backend=host-gw", "--json")
    directory = tmp_path / "prod"
    assert {path.stat().st_mode & 0o077 for path in (directory, *directory.iterdir())} == {0}
    seed = MemberSeed.decode(seed_in(directory / "member.yaml"))
    first, bootstrap = token.parse(seed_in(directory / "worker.yaml")), seed.bootstrap
    assert (first.hash, first.ca_fingerprint) == (bootstrap.token_hash, seed.ca_fingerprint)
    assert first.members == seed.members == ("192.0.2.1", "192.0.2.2", "one.example")
    assert bootstrap.token_expires == pytest.approx(time.time() + 36 * 3600, abs=60)
    assert (bootstrap.token_metadata, bootstrap.grants) == ({"role": "web"}, ("/app/",))
    assert seed.certificate_lifetime == 300 and bootstrap.admin_expires > time.time() + 86400
    assert json.loads(result.stdout)["network"]["Backend"] == {"Type": "host-gw"}
    assert first.secret not in result.output + seed.encode()
    assert "PRIVATE" not in result.output + (directory / "worker.yaml").read_text()


@pytest.mark.parametrize(("form", "suffix"), [("cloud-config", "yaml"), ("butane", "bu")])
def test_configs_have_no_findings(tmp_path, form, suffix):
    (tmp_path / "keys").write_bytes(f"\ufeff# mine\r\n{SSH_KEY}\r\n".encode())
    assert init(MEMBERS, "--ssh-key=keys", f"--format={form}").exit_code == 0
    for role in ("member", "worker"):
        path = tmp_path / f"prod/{role}.{suffix}"
        assert json.dumps(SSH_KEY) in path.read_text()
        checked = CliRunner().invoke(config, ["check", str(path)])
        assert (checked.exit_code, len(checked.output.splitlines())) == (0, 1), checked.output


@pytest.mark.parametrize("shell", ["sh", "bash"])
def test_env_works_after_a_move(tmp_path, shell):
    (tmp_path / "it's $a").mkdir()
    init("--members=2001:db8::1,a,b", "--no-network", name="it's $a/prod")
    moved = (tmp_path / "it's $a").rename(tmp_path / "b c")
    script = '. prod/env; cd /; echo "$FLEETCTL_ENDPOINT"; echo "$ETCDCTL_KEY"'
    assert subprocess.check_output([shell, "-euc", script], cwd=moved, text=True).splitlines() == [
        "https://[2001:db8::1]:49153,https://a:49153,https://b:49153",
        str(moved / "prod/admin.key"),
    ]


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ([], "either --members or --discovery"),
        (["--members=,"], "is empty"),
        (["--members=192.0.2.1:2379"], "not an IP address"),
        (["--members=a,A."], "listed twice"),
        (["--members=127.0.0.1,a"], "cannot reach"),
        (["--members=10.244.0.1"], "contains the member"),
        (["--members=2001:db8::1"], "needs members with IPv4"),
        (["--discovery=example/token"], "URL is invalid"),
        ([MEMBERS, "--size=3"], "needs --discovery"),
        ([MEMBERS, "--network=none"], "Network"),
        ([MEMBERS, "--no-network", "--backend=vxlan"], "excludes"),
        ([MEMBERS, "--certificate-lifetime=5"], "not a duration"),
        ([MEMBERS, "--certificate-lifetime=5s"], "at least one minute"),
        ([MEMBERS, "--metadata=web"], "not KEY=VALUE"),
        ([MEMBERS, "--grant=/"], "/"),
        ([MEMBERS, "--ssh-key=missing.pub"], "cannot be read"),
        ([MEMBERS, "--ssh-key=-----BEGIN OPENSSH PRIVATE KEY-----"], "of --ssh-key is not"),
        ([MEMBERS, "--ca-dedicated"], "needs both"),
    ],
)
def test_invalid_options_write_nothing(tmp_path, arguments, message):
    result = init(*arguments)
    assert result.exit_code and message in result.output + str(result.exception)
    assert not [*tmp_path.iterdir()]


def test_directory_is_whole_and_never_overwritten(tmp_path, monkeypatch):
    def full(path, data, mode):
        path.touch()
        raise OSError(28, "No space left on device")

    with monkeypatch.context() as patch:
        patch.setattr(files, "write", full)
        assert "No space" in str(init(MEMBERS).exception) and not [*tmp_path.iterdir()]
    init(MEMBERS)
    key = (tmp_path / "prod/admin.key").read_text()
    assert "already exists" in str(init(MEMBERS).exception)
    assert (tmp_path / "prod/admin.key").read_text() == key


def test_own_ca_with_an_encrypted_key(tmp_path):
    key = ec.generate_private_key(ec.SECP256R1())
    (tmp_path / "ca.crt").write_text(certificate := foreign_ca(key))
    encryption = serialization.BestAvailableEncryption(b"two words")
    pem, pkcs8 = serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8
    (tmp_path / "ca.key").write_bytes(key.private_bytes(pem, pkcs8, encryption))
    (tmp_path / "passphrase").write_bytes(b"two words\r\n")
    options = (MEMBERS, "--ca-cert=ca.crt", "--ca-key=ca.key")
    assert "--ca-passphrase-file" in init(*options).exception.hint
    assert init(*options, "--ca-passphrase-file=passphrase").exit_code == 0
    chain = pki.load_certificates((tmp_path / "prod/admin.crt").read_text())
    chain[0].verify_directly_issued_by(chain[1])
    chain[1].verify_directly_issued_by(*pki.load_certificates(certificate))


def test_a_lifetime_beyond_the_cas_is_capped(tmp_path):
    result = init(MEMBERS, "--certificate-lifetime=36500d")
    seed = MemberSeed.decode(seed_in(tmp_path / "prod/member.yaml"))
    assert "caps the certificate lifetime" in result.output
    assert seed.certificate_lifetime == pytest.approx(20 * 365 * 86400, abs=600)


@pytest.mark.parametrize(
    ("option", "cause"),
    [
        ("--advertise-subnet=10.244.1.0/24", "the members' subnet"),
        ("--network=10.88.0.0/16", "podman"),
        ("--network=172.16.0.0/12", "Docker"),
        ("--network=169.254.0.0/16", "DNS server"),
        ("--metadata=role=", "needs a value"),
        ("--metadata=a=b;c=d", "separate pairs"),
    ],
)
def test_settings_that_cannot_work_are_refused(tmp_path, option, cause):
    result = init(MEMBERS, option)
    assert result.exit_code and cause in f"{result.output}{result.exception}"
    assert not (tmp_path / "prod").exists()
