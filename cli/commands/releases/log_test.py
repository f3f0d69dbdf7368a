import json

import pytest

from cli.testkit import call
from release.manifest import Policy
from release.repository import add, promote, withdraw
from release.testkit import HOUR, NOW, ONE, THREE, TWO, make_release, make_repository


@pytest.fixture(scope="module")
def options(tmp_path_factory):
    directory = tmp_path_factory.mktemp("log")
    repository = make_repository(directory)
    for version in (ONE, TWO, THREE):
        notes = f"# Heading\n\n- Notes of {version}\n".encode()
        files = {"strake.root.erofs": b"slot", "strake.efi": b"kernel", "notes.md": notes}
        add(
            repository,
            make_release(directory, version, repository.keys, files),
            "alpha",
            Policy(),
            NOW,
        )
    promote(repository, ONE, "alpha", "beta", NOW + HOUR)
    withdraw(repository, THREE, "it breaks DNS", NOW + HOUR)
    root = repository.keys.path / "1.root.json"
    return "--repository", str(repository.store.directory), "--root", str(root)


def test_releases_come_newest_first_with_notes_and_withdrawals(options):
    done = call("log", "alpha", *options)
    assert done.exit_code == 0, done.output
    assert done.stdout.index("    - Notes of 325.0.0") < done.stdout.index(
        "release 324.0.0 (alpha)"
    )
    assert done.stdout.endswith("326.0.0 was withdrawn from alpha on 2026-11-21: it breaks DNS\n")
    assert "the metadata expired on 2026-11-23" in done.stderr


def test_json_has_every_channel(options):
    channels = json.loads(call("log", "--json", "-n", "1", *options).stdout)["channels"]
    assert [each["version"] for each in channels["alpha"]["releases"]] == ["325.0.0"]
    assert channels["beta"]["releases"][0]["since"] == "2026-11-21T13:00:00Z"
    assert channels["beta"]["releases"][0]["notes"] == "- Notes of 324.0.0"


def test_one_line_for_each_release(options):
    lines = call("log", "beta", "--oneline", *options).stdout.splitlines()
    assert [line.split()[:3] for line in lines] == [["beta", "324.0.0", "2026-11-21"]]
