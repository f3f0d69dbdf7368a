from __future__ import annotations

import json
from dataclasses import dataclass
from pathlib import Path

import pytest

from tools.debian import aptsources, mirrors, settings, source_order, testkit
from tools.debian.errors import MirrorError
from tools.debian.source_order import ContentMirror, DebianMirror
from tools.debian.transport import Transport

PACKAGE = testkit.locked("bash", b"")
HOST = "Types: deb\nURIs: http://host/debian\nSuites: older older-updates\nComponents: main\n"


@dataclass(frozen=True, slots=True)
class FakeHost:
    """A fake host with a home directory, a store and /etc/apt."""

    root: Path

    def write(self, name: str, text: str) -> None:
        path = self.root / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)

    def choose(self, **env: str) -> mirrors.MirrorSelection:
        home = {"HOME": str(self.root / "home"), **env}
        return mirrors.choose(self.root / "store", home, self.root / "apt")

    def choose_debian(self, **env: str) -> mirrors.MirrorSelection:
        home = {"HOME": str(self.root / "home"), **env}
        return mirrors.choose_debian(self.root / "store", home, self.root / "apt")


@pytest.fixture
def machine(tmp_path: Path) -> FakeHost:
    made = FakeHost(tmp_path)
    made.write("apt/sources.list.d/debian.sources", HOST)
    made.write("store/mirror.json", json.dumps({"STRAKE_DEBIAN_MIRROR": "http://recorded"}))
    made.write("home/.config/strake/config.toml", '[mirror]\ndebian = "http://user"\n')
    return made


def _bases(choice: mirrors.MirrorSelection) -> list[str]:
    return [
        item.base if isinstance(item, ContentMirror) else item.debian for item in choice.mirrors
    ]


def test_precedence_of_settings(machine: FakeHost) -> None:
    both = {"STRAKE_MIRROR": "/m", "STRAKE_DEBIAN_MIRROR": "http://env"}
    assert _bases(machine.choose(**both)) == ["/m", "http://env/debian"]
    assert _bases(machine.choose(STRAKE_MIRROR="/m")) == ["/m"]
    assert _bases(machine.choose(STRAKE_DEBIAN_MIRROR="http://env")) == ["http://env/debian"]
    assert _bases(machine.choose()) == ["http://user/debian"]
    (machine.root / "home/.config/strake/config.toml").unlink()
    assert _bases(machine.choose()) == ["http://recorded/debian"]
    (machine.root / "store/mirror.json").unlink()
    assert _bases(machine.choose()) == ["http://host/debian"]


def test_indices_never_come_from_a_content_mirror(machine: FakeHost) -> None:
    assert _bases(machine.choose_debian(STRAKE_MIRROR="/m")) == ["http://user/debian"]


def test_no_mirror_at_all_is_one_error_that_names_the_variables(tmp_path: Path) -> None:
    with pytest.raises(MirrorError, match="no Debian mirror is known") as caught:
        FakeHost(tmp_path).choose()
    assert "STRAKE_DEBIAN_MIRROR" in caught.value.hint
    assert "STRAKE_MIRROR" in caught.value.hint


@pytest.mark.parametrize(
    ("value", "debian", "security"),
    [
        ("http://m", "http://m/debian", "http://m/debian-security"),
        ("http://m/", "http://m/debian", "http://m/debian-security"),
        ("http://m/debian/", "http://m/debian", "http://m/debian-security"),
        ("http://m/a http://m/b/", "http://m/a", "http://m/b"),
        ("file:///srv/debian", "file:///srv/debian", "file:///srv/debian-security"),
        ("/srv", "/srv/debian", "/srv/debian-security"),
    ],
)
def test_debian_mirror_formats(value: str, debian: str, security: str) -> None:
    assert source_order.parse_debian(value) == DebianMirror(debian, security)


@pytest.mark.parametrize("value", [" ", "a b c"])
def test_rejects_other_formats(value: str, tmp_path: Path) -> None:
    with pytest.raises(MirrorError, match="not one or two URLs"):
        mirrors.choose(tmp_path, {source_order.DEBIAN: value})


def test_urls_of_packages() -> None:
    digest = PACKAGE.sha256
    content = mirrors.package_url(ContentMirror("/m"), PACKAGE)
    assert content == f"/m/sha256/{digest[:2]}/{digest}"
    assert (
        mirrors.package_url(source_order.parse_debian("http://m"), PACKAGE)
        == f"http://m/{PACKAGE.pool}"
    )


@pytest.mark.parametrize(
    ("name", "text", "expected"),
    [
        ("sources.list", "deb http://m/debian old main", "http://m/debian"),
        (
            "sources.list",
            "deb [arch=amd64 trusted=yes] http://m/debian/ old contrib main",
            "http://m/debian",
        ),
        ("sources.list", "deb copy:/srv/debian old main", "copy:/srv/debian"),
        ("sources.list", "# deb http://m/debian old main", None),
        ("sources.list", "deb-src http://m/debian old main", None),
        ("sources.list", "deb cdrom:[Debian]/ old main", None),
        ("sources.list", "deb http://m/ubuntu noble main", None),
        ("sources.list.d/a.list", "deb https://m/debian old main", "https://m/debian"),
        ("sources.list.d/a.sources", HOST, "http://host/debian"),
        ("sources.list.d/a.sources", f"{HOST}Enabled: no\n", None),
        ("sources.list.d/a.sources", f"{HOST}Enabled: disable\n", None),
        ("sources.list.d/a.sources", HOST.replace("deb\n", "deb-src\n"), None),
        ("sources.list.d/a.sources", "not deb822", None),
        ("sources.list.d/a.txt", "deb http://m/debian old main", None),
    ],
)
def test_reads_the_hosts_sources(
    name: str, text: str, expected: str | None, tmp_path: Path
) -> None:
    FakeHost(tmp_path).write(name, text)
    found = aptsources.mirror(tmp_path)
    assert (found.debian if found else None) == expected


VENDORS = (
    "deb https://v.example/debian/ stable main",
    "deb [signed-by=/usr/share/keyrings/vendor.gpg] https://v.example/debian trixie main",
    "deb https://v.example/public/stable/deb/debian any-version main",
    "deb https://v.example/linux/debian trixie stable",
)


@pytest.mark.parametrize("line", VENDORS)
def test_a_vendors_repository_is_not_taken_for_debian(line: str, tmp_path: Path) -> None:
    machine = FakeHost(tmp_path)
    machine.write("sources.list.d/a-vendor.list", line)
    assert aptsources.mirror(tmp_path) is None
    machine.write("sources.list.d/debian.sources", HOST)
    assert aptsources.mirror(tmp_path).debian == "http://host/debian"


def test_the_release_file_that_apt_has_downloaded_decides(tmp_path: Path) -> None:
    machine = FakeHost(tmp_path)
    lines = "deb https://v.example/debian trixie main\ndeb http://u:p@proxy/my_remote trixie main\n"
    machine.write("etc/apt/sources.list", lines)
    machine.write("var/lib/apt/lists/v.example_debian_dists_trixie_InRelease", "Origin: Vendor\n")
    machine.write("var/lib/apt/lists/proxy_my%5fremote_dists_trixie_InRelease", "Origin: Debian\n")
    found = aptsources.of_debian(aptsources.read(tmp_path / "etc/apt"))
    assert [source.url for source in found] == ["http://u:p@proxy/my_remote"]


def test_uses_an_explicit_security_archive(tmp_path: Path) -> None:
    FakeHost(tmp_path).write(
        "sources.list",
        "deb http://m/debian old main\ndeb http://s/debian-security old-security main\n",
    )
    assert aptsources.mirror(tmp_path) == DebianMirror(
        "http://m/debian", "http://s/debian-security"
    )


def test_a_comment_in_another_encoding_hides_no_source(tmp_path: Path) -> None:
    (tmp_path / "sources.list").write_bytes(b"# f\xfcr uns\ndeb http://m/debian old main\n")
    (tmp_path / "apt.conf").write_bytes(b'# f\xfcr uns\nAcquire::http::Proxy "http://apt:1";\n')
    assert [source.url for source in aptsources.read(tmp_path)] == ["http://m/debian"]
    assert aptsources.proxies(tmp_path)["http_proxy"] == "http://apt:1"


def test_follows_a_list_of_mirrors(tmp_path: Path) -> None:
    machine = FakeHost(tmp_path)
    machine.write("mirrors.list", "# ours\nhttp://m/debian priority:1\n")
    machine.write("sources.list", f"deb mirror+file:{tmp_path}/mirrors.list old main\n")
    assert aptsources.mirror(tmp_path) == DebianMirror(
        "http://m/debian", "http://m/debian-security"
    )


@pytest.mark.parametrize(
    ("name", "text", "message"),
    [
        ("home/.config/strake/config.toml", "[mirror", "config.toml: Expected"),
        ("home/.config/strake/config.toml", "mirror = 1", "mirror must be a table"),
        ("home/.config/strake/config.toml", '[mirror]\nurl = "x"', "mirror: unknown key url"),
        ("store/mirror.json", "{", "cannot read"),
        ("store/mirror.json", "[]", "is not an object"),
    ],
)
def test_a_broken_file_is_named(name: str, text: str, message: str, tmp_path: Path) -> None:
    machine = FakeHost(tmp_path)
    machine.write(name, text)
    with pytest.raises(MirrorError, match=message) as caught:
        machine.choose()
    assert str(tmp_path / name) in caught.value.message


RECORDED = {"http_proxy": "http://recorded:1", "NO_PROXY": "localhost", "SSL_CERT_FILE": "/ca"}
APT = """
// Acquire::http::Proxy "http://commented:1";
Acquire::http::Proxy "http://apt:1";
Acquire::https::Proxy "DIRECT";
"""


@pytest.mark.parametrize(
    ("env", "recorded", "expected"),
    [
        (
            {},
            RECORDED,
            settings.Network({"http": "http://recorded:1", "no": "localhost"}, "/ca"),
        ),
        (
            {"https_proxy": "http://mine", "SSL_CERT_FILE": "/mine"},
            RECORDED,
            settings.Network({"https": "http://mine"}, "/mine"),
        ),
        ({}, {}, settings.Network({"http": "http://apt:1"})),
        (
            {"no_proxy": "mine", "http_proxy": ""},
            {"HTTP_PROXY": "recorded:1", "no_proxy": "theirs"},
            settings.Network({"http": "recorded:1", "no": "mine"}),
        ),
        (
            {"HTTP_PROXY": "mine"},
            {"no_proxy": "theirs"},
            settings.Network({"http": "mine"}),
        ),
        ({"NO_PROXY": "mine"}, {}, settings.Network({"http": "http://apt:1", "no": "mine"})),
    ],
    ids=[
        "recorded",
        "from the environment",
        "from apt",
        "recorded, with no_proxy from the environment",
        "from the environment, ignoring the recorded no_proxy",
        "from apt, with no_proxy from the environment",
    ],
)
def test_precedence_of_network_settings(
    env: dict[str, str], recorded: dict[str, str], expected: settings.Network, tmp_path: Path
) -> None:
    machine = FakeHost(tmp_path)
    machine.write("store/mirror.json", json.dumps(recorded))
    machine.write("apt/apt.conf.d/80proxy", APT)
    assert settings.network(tmp_path / "store", env, tmp_path / "apt") == expected


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ('Acquire::HTTP::Proxy "http://apt:1";', {"http": "http://apt:1", "https": "http://apt:1"}),
        (
            'Acquire {\n  http { Proxy "http://apt:1/"; }; # here\n  https::proxy "http://apt:2";\n}',
            {"http": "http://apt:1/", "https": "http://apt:2"},
        ),
        (
            'Acquire::http { Proxy "http://apt:1"; Proxy::near.example "DIRECT"; };\n'
            'Acquire::https::Proxy "false"; /* Acquire::https::Proxy "http://apt:3"; */',
            {"http": "http://apt:1", "no": "near.example"},
        ),
        ('Acquire::Retries 3; APT::Get "http://apt:1"; } { "', {}),
    ],
    ids=["one line", "blocks", "direct host", "no proxy settings"],
)
def test_reads_apt_proxies(text: str, expected: dict[str, str], tmp_path: Path) -> None:
    machine = FakeHost(tmp_path)
    machine.write("apt/apt.conf", text)
    assert settings.network(tmp_path / "store", {}, tmp_path / "apt").proxies == expected


def test_unreadable_certificates_are_named(tmp_path: Path) -> None:
    with pytest.raises(MirrorError, match=f"cannot read {tmp_path}/ca") as caught:
        Transport(settings.Network(cafile=f"{tmp_path}/ca"))
    assert "SSL_CERT_FILE" in caught.value.hint
