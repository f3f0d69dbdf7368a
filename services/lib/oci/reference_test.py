import pytest

from services.lib.oci.reference import OciError, Reference, parse, split_login


@pytest.mark.parametrize(
    ("url", "expected"),
    [
        ("oci://Registry.example.org/os/", Reference("registry.example.org", "os")),
        ("oci://[::1]:5000/a/b-c:v1.2", Reference("[::1]:5000", "a/b-c", "v1.2")),
        ("oci+http://me:p%40ss@host:80/os", Reference("host:80", "os", plain=True)),
    ],
)
def test_a_url_is_parsed_and_printed(url, expected):
    assert parse(url) == expected == parse(str(expected))


@pytest.mark.parametrize(
    "rest", ["host", "host/", "host/OS", "host:0/os", "host/a b", "host/../x", "h/os@sha256:00"]
)
def test_a_malformed_url_is_refused(rest):
    with pytest.raises(OciError, match="not a valid URL"):
        parse(f"oci://{rest}")


def test_a_login_is_split_off_and_never_shown():
    assert split_login("oci://me:a/b%40@host/os") == ("oci://host/os", "me", "a/b@")
    with pytest.raises(OciError) as caught:
        parse("oci://me:secret@host/OS")
    assert "secret" not in caught.value.render()
