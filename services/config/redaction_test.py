import pytest

from services.config.redaction import redact, redact_url


@pytest.mark.parametrize(
    ("url", "shown"),
    [
        ("https://example.org/a@1/b", "https://example.org/a@1/b"),
        ("https://me:secret@example.org:8/a", "https://***@example.org:8/a"),
        ("https://secret@[::1]/a", "https://***@[::1]/a"),
        ("http://me:se@cr/et@example.org/a", "http://***@example.org/a"),
        ("http://me:se/c#r?et@example.org/a", "http://***@example.org/a"),
        ("https://example.org/a?X-Amz-Signature=secret", "https://example.org/a?***"),
    ],
)
def test_urls(url, shown):
    assert redact_url(url) == shown


def test_urls_in_a_text():
    text = 'duplicate: "http://a:secret@b/c?secret", and https://d/?secret: 404'
    assert redact(text) == 'duplicate: "http://***@b/c?***", and https://d/?***: 404'
    assert redact(redact(text)) == redact(text)
