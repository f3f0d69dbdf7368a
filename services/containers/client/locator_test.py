import pytest

from services.containers.api.errors import Invalid
from services.containers.client import LOCAL, Host, Locator, parse_host, parse_locator


@pytest.mark.parametrize(
    ("text", "host"),
    [
        ("web", LOCAL),
        ("localhost/web", LOCAL),
        ("local/web", LOCAL),
        ("localhost:2222/web", Host("localhost", port=2222)),
        ("ctr://db_1.example.org/web", Host("db_1.example.org")),
        ("a@corp.example@db:22/web", Host("db", "a@corp.example", 22)),
        ("core@[fe80::1%eth0]:2022/web", Host("fe80::1%eth0", "core", 2022)),
        ("2001:db8::1/web", Host("2001:db8::1")),
        ("https://db/web", Host("db", scheme="https")),
        ("ssh://core@db:22/web", Host("db", "core", 22, "ssh")),
    ],
)
def test_locators(text, host):
    locator = parse_locator(text)
    assert locator == Locator(host, "web")
    assert parse_locator(str(locator)) == locator
    assert parse_host(str(host)) == host


@pytest.mark.parametrize(
    "text",
    [
        *("", "/web", "db/", "a/b/web", "-oProxyCommand=x/web", "-l@db/web", "a b/web", "$(x)/web"),
        *("db:0/web", "db:70000/web", "db:x/web", "[db]/web", "http://db/web", "https://db"),
        *("https://core@db/web", "repo://web"),
    ],
)
def test_malformed_locators(text):
    with pytest.raises(Invalid):
        parse_locator(text)


def test_kinds():
    assert parse_locator("repo://db/app", ("ctr", "repo")) == Locator(Host("db"), "app", "repo")
