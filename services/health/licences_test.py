import json

import pytest

from services.health import licences
from services.lib.release import notices
from services.lib.release.notices import Notice

IMAGE = [
    Notice("libssl3", "3.5-1", "OpenSSL's text\n", "openssl 3.5-1"),
    Notice("podman", "5", "podman's text \x1b[2J\n", "podman 5"),
    Notice("go-yaml", "1", "", "go-yaml 1", ("podman",)),
    Notice("go-lost", "2", "", "go-lost 2", ("podman",)),
]
EXTENSION = [Notice("go-yaml", "1", "YAML's text", "go-yaml 1", ("docker",))]


@pytest.fixture
def run(tmp_path, capsys):
    for path, data in {
        "licenses/packages.tar.xz": notices.pack(IMAGE),
        "licenses/extension-docker.tar.xz": notices.pack(EXTENSION),
        "licenses/agent/LICENSE": b"The vendor's text",
        "common-licenses/GPL-2": b"The GPL's text",
    }.items():
        (tmp_path / "usr/share" / path).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / "usr/share" / path).write_bytes(data)
    return lambda *words: (licences.main(words, tmp_path), *capsys.readouterr())


def test_everything_is_printed_as_plain_text(run):
    status, out, _ = run()
    assert status == 0
    for text in ("OpenSSL's", "podman's", "YAML's", "The vendor's", "The GPL's"):
        assert out.count(f"{text} text") == 1
    assert "Linked into: docker, podman" in out
    assert out.count("was not available") == 1
    assert "\x1b" not in out


@pytest.mark.parametrize(
    ("name", "expected"),
    [
        ("openssl", ["libssl3"]),
        ("podman", ["podman", "go-lost", "go-yaml"]),
        ("GPL-2", ["GPL-2"]),
    ],
)
def test_a_name_selects_a_package_with_its_linked_code(run, name, expected):
    assert [row["name"] for row in json.loads(run(name, "--json")[1])] == expected


def test_the_list_shows_gaps(run):
    rows = [line.split(None, 2) for line in run("--list")[1].splitlines()]
    assert ["go-lost", "2", "linked into podman; notice not available"] in rows


def test_errors(run, tmp_path):
    status, out, err = run("podmen")
    assert (status, out) == (1, "")
    assert "no notice for podmen\nhint: try podman" in err
    (tmp_path / "usr/share/licenses/packages.tar.xz").write_bytes(b"junk")
    assert "packages.tar.xz is not an archive of notices" in run()[2]


def test_an_archive_does_not_depend_on_the_order():
    assert notices.pack(IMAGE) == notices.pack(reversed(IMAGE))
    assert notices.unpack(notices.pack(IMAGE), "a") == tuple(sorted(IMAGE))
