"""`doctor` and a first build step work from empty caches, on each kind of host."""

import json
from pathlib import Path

import pytest

from services.lib.proc import run
from tests.plugins.source_tree import copy_source_tree
from tests.repository.hosts import testkit_archives
from tests.repository.hosts.imitation import FEDORA_BUNDLE, HostVariant, ImitatedHost

pytestmark = pytest.mark.time_limit(1800)

SOURCE = Path("source-tree").absolute()
STEP = "os/image:bios"
DEBIAN = """\
Types: deb
URIs: {host}/debian
Suites: bookworm bookworm-updates
Components: main
Signed-By: /usr/share/keyrings/debian-archive-keyring.gpg
"""
ONLY_DEBOOTSTRAP = 2
"""The requests for one file of the snapshot archive: its listing, and the file."""


@pytest.fixture
def archives():
    with testkit_archives.serving(SOURCE) as running:
        yield running


@pytest.fixture
def start(archives, tmp_path):
    """Return a function that creates a host with a clone, and returns its shell."""

    def create(variant):
        host = ImitatedHost(tmp_path / "root", variant)
        copy_source_tree(SOURCE, host.clone)
        archives.lock_debootstrap(host.clone)
        run(["git", "init", "--quiet", host.clone])
        env = {"STRAKE_DEBIAN_SNAPSHOT": archives.urls["snapshot"]}
        return lambda command: host.run(command, env)

    return create


def findings(shell):
    done = shell("./strake doctor --json")
    assert done.text, done.stderr.decode()
    return json.loads(done.text)


def assert_first_commands_work(shell):
    found = findings(shell)
    # The imitated host has neither KVM nor subordinate IDs.
    faults = {name: row for name, row in found.items() if row["state"] != "ok"}
    assert faults.keys() <= {"KVM", "labs", "disk"}, faults
    built = shell(f"./strake build {STEP}")
    output = built.stderr.decode()
    assert built.returncode == 0, output
    assert "snapshot archive" not in output
    assert "remote cache keys will differ" not in output


def test_a_host_without_apt_sources_uses_debians_default_mirror(start, archives):
    assert_first_commands_work(start(HostVariant()))
    requests = archives.requests()
    assert requests.keys() == {"default", "old", "snapshot"}
    assert requests["snapshot"] == ONLY_DEBOOTSTRAP


def test_fedoras_certificates_are_trusted(start, archives):
    assert_first_commands_work(start(HostVariant(bundle=FEDORA_BUNDLE)))


def test_a_newer_python_is_enough(start, archives):
    sources = {"etc/apt/sources.list.d/debian.sources": DEBIAN.format(**archives.urls)}
    shell = start(HostVariant("newer-host", files=sources))
    assert shell("python3 --version").text.startswith("Python 3.13")
    assert_first_commands_work(shell)
    assert archives.requests().keys() == {"host"}


def test_a_vendors_apt_line_is_not_taken_for_debian(start, archives):
    vendor = f"deb {archives.urls['vendor']}/debian/ stable main\n"
    sources = {
        "etc/apt/sources.list.d/a-vendor.list": vendor,
        "etc/apt/sources.list.d/debian.sources": DEBIAN.format(**archives.urls),
    }
    assert_first_commands_work(start(HostVariant(files=sources)))
    assert archives.requests().keys() == {"host"}


def test_a_denied_sandbox_is_reported_before_any_download(start, archives):
    shell = start(HostVariant(limits={"max_user_namespaces": 0}))
    for command in ("./strake boot", f"./strake build {STEP}", "./pants test ::"):
        refused = shell(command)
        error, hint = refused.stderr.decode().splitlines()
        assert (refused.returncode, "sandbox" in error) == (1, True)
        assert "sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0" in hint
    assert archives.requests() == {}
    sandbox = findings(shell)["sandbox"]
    assert (sandbox["state"], f"hint: {sandbox['hint']}") == ("missing", hint)
