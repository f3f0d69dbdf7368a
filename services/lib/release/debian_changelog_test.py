from __future__ import annotations

from services.lib.release.debian_changelog import MAX_ENTRIES, ChangelogEntry, fixed_between, parse

TEXT = """\
openssl (3.5.4-1~deb13u2) trixie-security; urgency=medium

  * CVE-2026-10000 and CVE-2026-2000
  * CVE-2026-2000 again, not-CVE-2026-1, see openssl (1.0) for more

 -- Someone <s@example.org>  Mon, 02 Feb 2026 10:00:00 +0100

openssl (3.5.4-1~deb13u1) trixie; urgency=medium

  * Nothing.

 -- Someone <s@example.org>  Mon, 05 Jan 2026 10:00:00 +0100

openssl (3.5.3-1) unstable; urgency=medium

  * CVE-2025-1111

 -- Someone <s@example.org>  Mon, 05 Jan 2025 10:00:00 +0100
"""


def test_entries() -> None:
    assert parse(TEXT) == (
        ChangelogEntry("3.5.4-1~deb13u2", ("CVE-2026-2000", "CVE-2026-10000")),
        ChangelogEntry("3.5.4-1~deb13u1", ()),
        ChangelogEntry("3.5.3-1", ("CVE-2025-1111",)),
    )


def test_the_number_of_entries_is_limited() -> None:
    assert len(parse(TEXT * 30)) == MAX_ENTRIES
    assert parse("") == ()


def test_fixes_between_versions() -> None:
    entries = parse(TEXT)
    newest = ("CVE-2026-2000", "CVE-2026-10000")
    assert fixed_between(entries, "3.5.4-1~deb13u1", "3.5.4-1~deb13u2") == newest
    assert fixed_between(entries, "3.5.2-1", "3.5.3-1") == ("CVE-2025-1111",)
    assert fixed_between(entries, "3.5.2-1", "3.5.4-1~deb13u2") == ("CVE-2025-1111", *newest)
    assert fixed_between(entries, "3.5.4-1~deb13u2", "3.5.4-1~deb13u2") == ()
