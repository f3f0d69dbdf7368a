"""`config check` on a machine that requires rebuilders."""

import pytest

from services.config.predict.testkit import butane, cloud, file, messages
from services.lib.release.rebuilders import DIRECTORY
from services.lib.release.testkit_rebuilders import public_key

KEY = file(f"{DIRECTORY}/a.pem", public_key(1))


def config(setting, *keys):
    return butane(files=[file("/etc/coreos/update.conf", setting), *keys])


def test_a_complete_demand_has_no_findings():
    remote = {"path": f"{DIRECTORY}/b.pem", "contents": {"source": "https://example.org/b.pem"}}
    assert messages(config('UPDATE_REBUILDERS="2" # two\n', KEY, remote)) == ""
    written = [{"path": KEY["path"], "content": public_key(1)}]
    assert messages(cloud(coreos={"update": {"rebuilders": 1}}, write_files=written)) == ""


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (config("UPDATE_REBUILDERS=2", KEY), "has the keys of 1 rebuilder"),
        (cloud(coreos={"update": {"rebuilders": 1}}), "has the keys of 0 rebuilders"),
        (config("UPDATE_REBUILDERS=yes", KEY), "UPDATE_REBUILDERS=yes is not valid"),
        (config("UPDATE_REBUILDER=1", KEY), "did you mean UPDATE_REBUILDERS"),
        (config("UPDATE_REBUILDERS=1", file(KEY["path"], "x")), "a.pem is not a public key"),
        (config("GROUP=stable", KEY), "a.pem has no effect: set UPDATE_REBUILDERS"),
    ],
)
def test_a_demand_that_cannot_work_is_named(text, expected):
    assert expected in messages(text)
