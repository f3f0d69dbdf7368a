"""Tests for what is derived from a unit's own systemd settings."""

import pytest

from services.fleet import unit as units

ONESHOT = "[Service]\nType=oneshot\nExecStart=/usr/bin/docker run --rm migrate\n"
RUN_ONCE = {
    ONESHOT: True,
    f"{ONESHOT}RemainAfterExit=yes\n": False,
    f"{ONESHOT}ExecStart=podman run \\\n  --detach db\n": False,
    f"{ONESHOT}ExecStart=docker start db\n": False,
    f"{ONESHOT}ExecStart=docker start -a db\n": True,
    f"{ONESHOT}[Unit]\nBindsTo=db.service\n": False,
    f"{ONESHOT}[X-Fleet]\nGlobal=true\n": False,
    f"{ONESHOT}[X-Fleet]\nRunOnce=false\n": False,
    "[Service]\nExecStart=/bin/batch\n": False,
    "[Service]\nExecStart=/bin/batch\n[X-Fleet]\nRunOnce=true\n": True,
}


@pytest.mark.parametrize(("text", "expected"), RUN_ONCE.items())
def test_run_once(text, expected):
    assert units.unit("a.service", text).requirements.run_once == expected


def test_invalid_run_once_is_refused_but_a_stored_one_is_readable():
    text = f"{ONESHOT}[X-Fleet]\nRunOnce=perhaps\n"
    with pytest.raises(units.UnitError, match="RunOnce=perhaps"):
        units.unit("a.service", text)
    assert units.stored_requirements("a.service", units.parse(text)).run_once


def test_restart_policy_of_a_single_writer_causes_a_warning():
    text = "[Service]\nExecStart=docker run --restart=always db\n[X-Fleet]\nSingleWriter=true\n"
    (warning,) = units.lint(units.parse(text))
    assert "use Restart= instead" in warning
