import pytest

from services.lib.text import redaction
from services.lib.text.redaction import redact, redact_url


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


@pytest.mark.parametrize(
    "password", ["pass", "pa/ss", "p@ss", "p@s/s", "p?s", "12#s", 'p"s', "p:s"]
)
def test_every_style_hides_any_password_and_the_query(password):
    url = f"https://user:{password}@example.org/a?sig=S"
    assert redact_url(url) == redact(url) == "https://***@example.org/a?***"
    assert redaction.without_secrets(url) == "https://example.org/a"
    assert redaction.shown_location(url) == "https://example.org/a"
    assert redaction.shown_invalid_url(url) == "https://example.org/a"
    assert redaction.without_secrets_in(f"get '{url}': 404") == "get 'https://example.org/a': 404"
    assert redaction.without_password(url) == "https://user@example.org/a"


def test_each_url_of_a_list_is_redacted():
    assert (
        redact("http://a/,postgres://u:p@b/,oci://u:p@c")
        == "http://a/,postgres://***@b/,oci://***@c"
    )


@pytest.mark.parametrize(
    "location", ["a@b?.aci", "git@example.org:a", "file:///a@b", "docker://web:1@sha256:00"]
)
def test_a_location_without_secrets_stays_whole(location):
    assert redaction.shown_location(location) == location
    assert redaction.without_password(location) == location
    assert redact(location) == location


def test_an_at_sign_in_the_path_does_not_change_the_host():
    assert redaction.without_secrets("https://u:p@example.org/web@1") == "https://example.org/web@1"
