import hashlib
from dataclasses import replace

import pytest

from services.cluster.backup import job, s3, settings, status
from services.cluster.backup.status import Attempt, Report, Schedule

SCHEDULE = Schedule("/mnt/backups", 7200, 2, created=1000.0, no_encryption=True)
GOOD = Attempt(5000.0, ca="a", scheduled=True, schedule=1000.0)
KEYS = {s3.KEY_ID: "id", s3.SECRET: "hunter2"}


def report(last):
    return Report(SCHEDULE, last, GOOD, last)


def test_when_a_backup_is_due():
    assert status.due(Report(), "a", 6000) is None
    assert status.due(report(GOOD), "a", 6000) == 12200
    assert status.due(report(GOOD), "rotated", 6000) == 6000
    assert status.due(report(replace(GOOD, error="full")), "a", 5001) == 5300
    assert status.due(report(replace(GOOD, schedule=1.0)), "a", 6000) <= 6000
    assert status.due(report(replace(GOOD, time=1e9)), "a", 6000) == 6000


def test_problems():
    assert status.problem(report(GOOD), "a", 13000) is None
    assert status.problem(report(GOOD), "a", 20000).failing
    assert "full" in status.problem(report(replace(GOOD, error="full")), "a", 5001).message
    assert "rotated" in status.problem(Report(last_good=GOOD), "b", 5001).message
    assert not status.problem(Report(), "a", 0).failing


@pytest.mark.parametrize(
    ("warning", "hint"),
    [
        ("cannot delete an old backup: permission denied", "let the members delete"),
        ("/mnt/backups has backups that are not deleted", "move those backups"),
    ],
)
def test_the_hint_for_old_backups_fits_the_cause(warning, hint):
    good = replace(GOOD, warning=warning)
    assert hint in status.problem(Report(SCHEDULE, good, good, good), "a", 5001).hint


def test_retention_never_deletes_the_new_backup():
    assert job.surplus(["1", "2", "3"], "3", 2) == ["1"]
    assert job.surplus(["1", "2", "3"], "1", 1) == ["2", "3"]
    assert job.surplus(["1"], "1", 7) == []


def test_retention_remembers_a_destination_with_or_without_its_slash():
    stored = status.Stored("s3://bucket/prod", ("1", "2"))
    assert (stored.at("s3://bucket/prod/"), stored.at("s3://bucket/prod2")) == (("1", "2"), ())


@pytest.mark.parametrize(
    ("fields", "cause"),
    [
        ({"destination": "backups"}, "not valid"),
        ({"destination": "ftp://host/"}, "not valid"),
        ({"destination": "https://user:hunter2@host/"}, "login"),
        ({"destination": "http://host/"}, "unencrypted"),
        ({"destination": "s3://bucket"}, "AWS_ACCESS_KEY_ID"),
        ({"destination": "s3:///x", "credentials": KEYS}, "bucket"),
        ({"destination": "s3://bucket", "credentials": KEYS | {s3.ENDPOINT: "http://h"}}, "unenc"),
        ({"credentials": KEYS}, "no use"),
        ({"keep": 0}, "keep"),
        ({"every": 0}, "interval"),
    ],
)
def test_invalid_schedules(fields, cause):
    with pytest.raises(settings.ScheduleError, match=cause) as raised:
        settings.check(replace(SCHEDULE, **fields))
    assert "hunter2" not in raised.value.render()


def test_credentials():
    text = "# keys\nexport AWS_ACCESS_KEY_ID=id \n\nAWS_SECRET_ACCESS_KEY = 'hunter2'\n"
    assert settings.parse_credentials(text) == KEYS


def test_s3_urls():
    assert s3.url("s3://b1", "n", {}) == "https://b1.s3.us-east-1.amazonaws.com/n"
    assert s3.url("s3://b/a b/", "n", {s3.ENDPOINT: "https://h:9/"}) == "https://h:9/b/a%20b/n"


def test_the_signature_is_the_one_that_botocore_computes():
    url = "https://b1.s3.us-east-1.amazonaws.com/a%20b/%C3%BC%2B/n.backup"
    headers = s3.headers("GET", url, hashlib.sha256().hexdigest(), KEYS, 1798573991)
    expected = "3a80add41e85c2818e29503800c26414370119997dc380c2391cf96f6c34745c"
    assert headers["Authorization"].endswith(f"Signature={expected}")
