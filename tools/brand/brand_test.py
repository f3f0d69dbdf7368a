"""Tests of `tools.brand`."""

from __future__ import annotations

import shlex
from pathlib import Path

import pytest

from services.lib.proc import run
from services.lib.release.version import Version
from services.lib.text import toml
from tools.brand import BrandError, load_brand
from tools.brand.image_files import (
    BASE_HOME,
    PINNED_ROOT,
    loader_release,
    os_release,
    rebrand,
    render_files,
)

VERSION = Version(324, 0, 1)

GOOD = r"""
id = "acme"
name = "Acme Box"
vendor = "Acme"
colour = "1;34"
hostname = "box"
logo = "logo.svg"
update = "https://update.example.org/"
[urls]
home = "https://example.org"
documentation = "https://example.org/docs"
support = "https://example.org/support"
bug_report = "https://example.org/bugs"
vendor = "https://example.org"
[channels]
alpha = "https://example.org/a"
beta = "https://example.org/b"
stable = "https://example.org/s"
[text]
issue = '$pretty_name on \n costs $$1'
motd = '$name/$channel'
[keys]
secure_boot_key = "sb.key"
secure_boot_certificate = "sb.crt"
test = true
[trust]
root = "root.json"
[add]
packages = ["vim-tiny"]
overlay = ["overlay"]
kernel_fragments = ["more.config"]
"""

NAMES = (
    "L'Atelier Linux",
    r"""A & B <Linux> "x" $HOME \ `id` 'y' %n; #z""",
    r"C:\new\4 $$name ${id}",
    "Für Änne 😀 日本",
)


CLEAN = '[clean]\nwords = ["strake"]\nallow = ["/usr/lib/strake", "strake-"]\n'


def write(directory: Path, text: str = GOOD) -> Path:
    for name in ("logo.svg", "sb.key", "sb.crt", "more.config", "root.json"):
        (directory / name).write_text("x")
    (directory / "overlay").mkdir(exist_ok=True)
    (directory / "brand.toml").write_text(text)
    return directory


def test_load(tmp_path: Path) -> None:
    brand = load_brand(write(tmp_path))
    assert (brand.id, brand.name, brand.packages) == ("acme", "Acme Box", ("vim-tiny",))
    assert brand.overlay == tmp_path / "overlay"
    assert brand.kernel_fragments == (tmp_path / "more.config",)
    assert brand.channels["beta"] == "https://example.org/b"


def test_add_may_be_left_out(tmp_path: Path) -> None:
    brand = load_brand(write(tmp_path, GOOD[: GOOD.index("[add]")]))
    assert (brand.packages, brand.overlay, brand.kernel_fragments) == ((), None, ())


def test_files(tmp_path: Path) -> None:
    files = render_files(load_brand(write(tmp_path)), VERSION)
    assert files["etc/issue"] == b"Acme Box 324.0.1 on \\n costs $1"
    assert files["etc/motd"] == b"Acme Box/alpha"
    assert files["usr/share/pixmaps/acme.svg"] == b"x"
    assert files[PINNED_ROOT] == b"x"
    assert files["usr/share/coreos/update.conf"].decode().splitlines()[1:] == [
        "GROUP=alpha",
        "SERVER_ALPHA=https://example.org/a",
        "SERVER_BETA=https://example.org/b",
        "SERVER_STABLE=https://example.org/s",
    ]


def test_os_release_is_read_back_by_a_shell(tmp_path: Path) -> None:
    text = os_release(load_brand(write(tmp_path)), VERSION)
    fields = dict(word.split("=", 1) for word in shlex.split(text))
    assert fields["PRETTY_NAME"] == "Acme Box 324.0.1"
    assert fields["VERSION_ID"] == fields["IMAGE_VERSION"] == "324.0.1"
    assert fields["DEFAULT_HOSTNAME"] == "box"


@pytest.mark.parametrize("name", NAMES)
def test_special_characters_in_the_name_are_escaped(tmp_path: Path, name: str) -> None:
    brand = load_brand(write(tmp_path, GOOD.replace('"Acme Box"', toml.quote(name))))
    assert brand.name == name
    files = render_files(brand, VERSION)
    assert files["etc/motd"].decode() == f"{name}/alpha"
    assert files["etc/issue.net"].decode() == f"{name} 324.0.1\n"
    for path, data in (("os-release", files["usr/lib/os-release"]), ("issue", files["etc/issue"])):
        (tmp_path / path).write_bytes(data)
    show = '. "$1" && printf %s "$PRETTY_NAME"'
    shell = run(["sh", "-c", show, "sh", tmp_path / "os-release"]).stdout
    assert shell.decode() == f"{name} 324.0.1"
    login = shlex.join(["agetty", "--show-issue", "--issue-file", str(tmp_path / "issue")])
    shown = run(
        ["script", "-qec", login, "/dev/null"], env={"PATH": "/usr/sbin:/usr/bin:/sbin:/bin"}
    )
    assert shown.stdout.decode().startswith(f"{name} 324.0.1 on ")


def test_os_release_escapes_follow_the_manual(tmp_path: Path) -> None:
    """systemd supports no other escapes, and other parsers support no other quoting."""
    brand = load_brand(write(tmp_path, GOOD.replace('"Acme Box"', toml.quote(NAMES[1]))))
    (line,) = (row for row in os_release(brand, VERSION).splitlines() if row.startswith("NAME="))
    assert line == r'''NAME="A & B <Linux> \"x\" \$HOME \\ \`id\` 'y' %n; #z"'''


@pytest.mark.parametrize("name", ["Acme", "L'Atelier & Söhne", 'Acme "Edge" $1 `x`'])
def test_the_boot_menu_shows_the_name(tmp_path: Path, name: str) -> None:
    """systemd-boot strips one pair of double quotes and keeps everything else."""
    brand = load_brand(write(tmp_path, GOOD.replace('"Acme Box"', toml.quote(name))))
    lines = dict(line.split("=", 1) for line in loader_release(brand, VERSION).splitlines())
    title = lines["PRETTY_NAME"]
    assert title.removeprefix('"').removesuffix('"') == f"{name} 324.0.1"
    assert (
        lines.keys()
        == dict(line.split("=", 1) for line in os_release(brand, VERSION).splitlines()).keys()
    )


@pytest.mark.parametrize("name", [r"C:\new", '"Edge" Linux', "'Edge' $ Linux", 'Edge "1" '])
def test_values_that_need_quotes_stay_quoted(tmp_path: Path, name: str) -> None:
    brand = load_brand(write(tmp_path, GOOD.replace('"Acme Box"', toml.quote(name))))
    names = [
        [line for line in text.splitlines() if line.startswith("NAME=")]
        for text in (loader_release(brand, VERSION), os_release(brand, VERSION))
    ]
    assert names[0] == names[1] and names[0]


def test_bom_and_crlf_are_accepted_but_not_other_encodings(tmp_path: Path) -> None:
    write(tmp_path)
    (tmp_path / "brand.toml").write_bytes(GOOD.replace("\n", "\r\n").encode("utf-8-sig"))
    assert load_brand(tmp_path).name == "Acme Box"
    (tmp_path / "brand.toml").write_bytes(f"# für alle\n{GOOD}".encode("cp1252"))
    with pytest.raises(BrandError, match=r"brand.toml: not UTF-8 \(at line 1, column 4\).* ü "):
        load_brand(tmp_path)


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        pytest.param('id = "acme"', "id = [", "brand.toml: ", id="not-toml"),
        pytest.param('id = "acme"', "", "id is missing", id="missing"),
        pytest.param('id = "acme"', 'id = "Acme Box"', "id = 'Acme Box'", id="bad-id"),
        pytest.param('"Acme Box"', '"A\\nB"', "name = 'A.*nB'", id="name-of-two-lines"),
        pytest.param('id = "acme"', 'id = "acme."', "id = 'acme.'", id="id-with-a-full-stop"),
        pytest.param('"1;34"', '"red"', "colour = 'red'", id="colour"),
        pytest.param(
            'id = "acme"',
            'id = "acme"\nlicence = "LicenseRef-Acme"',
            "licence = 'LicenseRef-Acme'",
            id="licence without text",
        ),
        pytest.param("https://example.org/bugs", "http://x", "urls: bug_report", id="plain-http"),
        pytest.param("[urls]\nhome", "[urls]\nhom", "urls: home is missing", id="typo"),
        pytest.param("[channels]\n", "[channels]\nlts = 1\n", "unknown key lts", id="unknown"),
        pytest.param(
            "$name/$channel", "$nam", "motd: invalid placeholder: 'nam'", id="placeholder"
        ),
        pytest.param("'$name/$channel'", "1", "motd must be a string", id="not-text"),
        pytest.param("test = true", "test = 1", "must be true or false", id="flag"),
        pytest.param('"sb.key"', '"gone.key"', "no such file", id="no-file"),
        pytest.param('"root.json"', '"2.root.json"', "trust: root: no such file", id="no-root"),
        pytest.param('"sb.key"', '"../sb.key"', "must be inside", id="outside"),
        pytest.param(
            '["more.config"]',
            '["no.config"]',
            "kernel_fragments: .* does not exist",
            id="no-fragment",
        ),
        pytest.param(
            '["overlay"]', '["overlay", "keys"]', "overlay: .* does not exist", id="no-overlay"
        ),
        pytest.param(
            '["overlay"]', '["overlay", "logo.svg"]', "only one is allowed", id="overlays"
        ),
        pytest.param('["vim-tiny"]', '"vim-tiny"', "must be a list", id="not-a-list"),
        pytest.param('["vim-tiny"]', '["curl", "Htop"]', "item 2 is 'Htop'", id="one-of-a-list"),
    ],
)
def test_invalid_settings_are_reported(tmp_path: Path, old: str, new: str, message: str) -> None:
    assert old in GOOD
    with pytest.raises(BrandError, match=message):
        load_brand(write(tmp_path, GOOD.replace(old, new)))


def test_licence(tmp_path: Path) -> None:
    text = GOOD.replace('id = "acme"', 'id = "acme"\nlicence = "MIT OR Apache-2.0"')
    assert load_brand(write(tmp_path, text)).licence == "MIT OR Apache-2.0"
    assert load_brand(write(tmp_path)).licence == ""


def test_no_brand(tmp_path: Path) -> None:
    with pytest.raises(BrandError, match="no brand in"):
        load_brand(tmp_path)


def test_default_brand_is_valid() -> None:
    brand = load_brand(Path("os/brands/strake"))
    assert brand.keys.test
    assert brand.keys.secure_boot_key is not None
    assert brand.keys.secure_boot_key.name.startswith("test-")
    assert render_files(brand, VERSION)


def test_clean_table(tmp_path: Path) -> None:
    assert load_brand(write(tmp_path)).clean.words == ()
    clean = load_brand(write(tmp_path, GOOD + CLEAN)).clean
    assert (clean.words, clean.allow) == (("strake",), ("/usr/lib/strake", "strake-"))


def test_rebrand_replaces_the_home_url(tmp_path: Path) -> None:
    brand = load_brand(write(tmp_path))
    unit = b"[Unit]\nDocumentation=" + BASE_HOME + b"/docs\n"
    assert rebrand(unit, brand) == b"[Unit]\nDocumentation=https://example.org/docs\n"
    ours = load_brand(Path(__file__).resolve().parents[2] / "os/brands/strake")
    assert rebrand(unit, ours) == unit
