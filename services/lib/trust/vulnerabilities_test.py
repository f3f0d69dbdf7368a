import datetime
import json
import lzma

import pytest

from services.lib.trust import MetadataError
from services.lib.trust.vulnerabilities import MAX_BYTES, Assessment, Vulnerability, decode

NOW = datetime.datetime(2030, 1, 2, tzinfo=datetime.UTC)
OPEN = Vulnerability("CVE-2030-1000", "curl", "high", "2030-01-01T00:00:00Z")
KNOWN = Assessment(NOW, (OPEN,), "CVE-2029-12345 CVE-2029-2000")


def changed(**fields):
    document = json.loads(lzma.decompress(KNOWN.encode()))
    document["vulnerabilities"][0] |= fields.pop("entry", {})
    return json.dumps(document | fields).encode()


def test_silence_clears_a_release_only_if_the_feeds_had_the_vulnerability():
    later = NOW + datetime.timedelta(days=1)
    assert not KNOWN.is_free_of(OPEN.id, NOW)
    assert KNOWN.is_free_of("CVE-2029-2000", later) and KNOWN.is_free_of("CVE-2029-1234", NOW)
    assert not KNOWN.is_free_of("CVE-2029-1234", later)


def test_later_publishers_may_add_keys():
    assert decode(lzma.compress(changed(more=1, entry={"more": 1}), preset=0), "list") == KNOWN


@pytest.mark.parametrize(
    "text",
    [
        b"[" * 100_000,
        b" " * MAX_BYTES + b"{}",
        b"null",
        changed(format=2),
        changed(as_of="soon"),
        changed(vulnerabilities=[3]),
        changed(entry={"id": "../x"}),
        changed(entry={"summary": "\ud800"}),
        changed(entry={"parts": "image"}),
    ],
    ids=range(9),
)
def test_a_malformed_list_is_refused(text):
    for data in (lzma.compress(text, preset=0), text[:99]):
        with pytest.raises(MetadataError):
            decode(data, "list")
