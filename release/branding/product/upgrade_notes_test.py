from pathlib import Path
from types import SimpleNamespace

from release.branding.product import upgrade_notes

CHANGELOG = "# Changelog\n\n## Base 2027-01-05\n\nNew.\n\n## Base 2027-01-04\n\nKnown.\n"


def test_a_base_with_dated_pages_gets_only_the_later_sections():
    bases = SimpleNamespace(
        has_path=lambda commit, path: (commit, path) == ("new", Path("CHANGELOG.md")),
        read=lambda *_: CHANGELOG,
        differing_paths=lambda *_: ["CHANGELOG.md", "docs/migrate/upgrade-2027-01-04.md"],
    )
    assert list(upgrade_notes.between(bases, "old", "new")) == ["## Base 2027-01-05\n\nNew."]
