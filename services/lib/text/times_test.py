import datetime

from services.lib.text.times import rfc3339


def test_a_time_is_printed_in_utc_and_whole_seconds():
    assert rfc3339(86400.9) == "1970-01-02T00:00:00Z"
    assert rfc3339(datetime.datetime.fromisoformat("2027-01-05T01:30:00+02:00")) == (
        "2027-01-04T23:30:00Z"
    )
