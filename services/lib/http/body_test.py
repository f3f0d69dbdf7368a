import pytest

from services.lib.http.body import check_start
from services.lib.http.errors import HttpError

FEED = b"<?xml version='1.0' encoding='utf-8'?>\n<feed><title>Advisories</title></feed>"


def test_a_feed_is_taken_for_a_web_page_only_in_place_of_another_file():
    check_start("http://mirror/targets/stable/advisories/0a.feed.atom", FEED)
    with pytest.raises(HttpError, match='HTML page titled "Advisories"'):
        check_start("http://mirror/metadata/timestamp.json", FEED)
