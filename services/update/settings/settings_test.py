from __future__ import annotations

from pathlib import Path

import pytest

from services.update.settings import (
    Settings,
    SettingsError,
    Strategy,
    from_values,
    load,
    parse,
)
from services.update.settings.testkit import IMAGE, FakeHost

CONF = "/etc/coreos/update.conf"


def settings(text: str) -> Settings:
    return from_values(parse(IMAGE) | parse(text), Path("/nowhere"))


@pytest.mark.parametrize(
    "text",
    [
        "GROUP=stable\n",
        "\ufeffGROUP=stable\r\n",
        'GROUP="stable"',
        "GROUP='Stable' # ours",
        "  group = stable   # ours\n",
        "# a comment=with\n\nexport GROUP=STABLE\n",
        "GROUP=beta\nGROUP=stable\nnonsense\n",
        'GROUP=" stable "',
    ],
    ids=["plain", "Windows", "quotes", "comment", "spaces", "shell", "the last", "inner spaces"],
)
def test_syntax_variants(text: str) -> None:
    assert settings(text).channel == "stable"
    assert settings(text).repository_url() == "https://stable.example.org"


def test_the_image_alone_sets_no_limit(host: FakeHost) -> None:
    found = load(host)
    assert (found.strategy, found.notes, found.updates_off_reason) == (Strategy.BEST_EFFORT, (), "")
    assert not found.channel_is_explicit


def test_the_owner_overrides_the_oem_which_overrides_the_image(host: FakeHost) -> None:
    found = host.with_files({"/oem/update.conf": "GROUP=stable\nREBOOT_STRATEGY=off\n"})
    assert (found.channel, found.channel_is_explicit) == ("stable", True)
    assert (found.strategy, found.off_reason) == (Strategy.OFF, "REBOOT_STRATEGY=off")
    own = "\ufeffSERVER=http://10.0.0.1:8000/os/\r\nREBOOT_STRATEGY=reboot\r\n"
    found = host.with_files({"/etc/flatcar/update.conf": own})
    assert (found.strategy, found.notes) == (Strategy.REBOOT, ())
    assert found.repository_url() == "http://10.0.0.1:8000/os"


def test_oem_is_not_touched_if_its_partition_is_missing(host: FakeHost) -> None:
    files = {"/oem/update.conf": "SERVER=disabled", "/proc/self/mounts": "x /oem autofs rw 0 0"}
    assert not host.with_files(files).disabled
    assert host.with_files({"/dev/disk/system/OEM": ""}).disabled


def test_flatcars_post_install_hook_is_not_passed_over(host: FakeHost) -> None:
    found = host.with_files({"/oem/bin/oem-postinst": "#!/bin/sh\nexit 1\n"})
    assert found.off_reason == "/oem/bin/oem-postinst could veto an update, but is not run"


def test_flatcars_directory_is_read_if_it_has_replaced_the_link(host: FakeHost) -> None:
    host.path("/etc/flatcar").unlink()
    found = host.with_files({CONF: "GROUP=stable", "/etc/flatcar/update.conf": "SERVER=disabled"})
    assert (found.channel, found.disabled) == ("stable", True)


@pytest.mark.parametrize(
    ("text", "noted", "stops_updates"),
    [
        ("REBOOT_STRATEGIE=off", "did you mean REBOOT_STRATEGY?", False),
        ("reboot-strategy=off", "REBOOT-STRATEGY is unknown", False),
        ("LOCKSMITHD_REBOOT_STRATEGY=off", "LOCKSMITHD_REBOOT_STRATEGY is unknown", False),
        ("LOCKSMITH_REBOOT_WINDOW_START=4:00", "mean LOCKSMITHD_REBOOT_WINDOW_START", False),
        ("SEVER=disabled", "did you mean SERVER?", True),
        ("SERVER_URL=https://own.example.org", "SERVER_URL is unknown", True),
        ("GROUP=stable\nREBOOT_STRATEGY: off", "line 2 is not KEY=VALUE (REBOOT_STRATEGY", False),
        ("REBOOT STRATEGY=off", "line 1 is not KEY=VALUE", False),
        ("GROUP=stable REBOOT_STRATEGY=off", "not a valid channel name", False),
        ("GROUP=stable\\nREBOOT_STRATEGY=off", "not a valid channel name", False),
        ('REBOOT_STRATEGY="off', "is unknown", False),
        ("SERVER=disabled", "SERVER=disabled: automatic updates and reboots are off", True),
        ("SERVER=nowhere", "not a valid URL", False),
        ("FLATCAR_RELEASE_VERSION=9999.0.0", "strakectl pin", True),
        ("COREOS_RELEASE_VERSION=324.0.0", "strakectl pin", True),
        ("LOCKSMITHD_REBOOT_WINDOW_ZONE=UTC", "must be set together", False),
        ("DOWNLOAD_RATE_LIMIT=2Mbit", "not a valid rate", True),
        ("DOWNLOAD_RATE_LIMIT=500", "less than 1K", True),
        ("REBOOT_STRATEGY=fleet-lock", "set FLEET_LOCK_URL", False),
        ("REBOOT_STRATEGY=reboot\nFLEET_LOCK_URL=http://a", "remove one of the two", False),
    ],
)
def test_what_is_not_understood_turns_reboots_off(
    host: FakeHost, text: str, noted: str, stops_updates: bool
) -> None:
    found = host.with_files({CONF: text})
    (note,) = found.notes
    assert (found.strategy, bool(found.updates_off_reason)) == (Strategy.OFF, stops_updates)
    assert noted in note
    assert note.startswith(found.off_reason)


def test_the_keys_of_the_originals_are_accepted(host: FakeHost) -> None:
    text = (
        "; a comment\nMACHINE_ALIAS=web 1\nREBOOT_STRATEGY=etcd-lock\nLOCKSMITHD_GROUP=db\n"
        "LOCKSMITHD_ETCD_CAFILE=/etc/ca.pem\nLOCKSMITHCTL_ENDPOINT=https://10.0.0.1:2379\n"
        'REBOOT_WINDOW_START="Thu 04:00"\nREBOOT_WINDOW_LENGTH=1h\n'
    )
    found = host.with_files({CONF: text})
    assert (found.strategy, found.notes) == (Strategy.ETCD_LOCK, ())
    assert (found.values["LOCKSMITHD_GROUP"], str(found.window)[:14]) == ("db", "Thursday 04:00")


def test_a_limit_keeps_the_requested_strategy(host: FakeHost) -> None:
    found = host.with_files({CONF: "REBOOT_STRATEGY=etcd-lock\nSERVER=disabled"})
    assert (found.strategy, found.requested_strategy) == (Strategy.OFF, Strategy.ETCD_LOCK)


def test_user_data_that_was_not_applied_holds_reboots(host: FakeHost) -> None:
    found = host.with_files({"/run/strake/config-failed": "refused"})
    assert (found.strategy, found.updates_off_reason) == (Strategy.OFF, "")
    assert "strakectl config status" in found.notes[0]


@pytest.mark.parametrize(
    ("text", "rate"),
    [("", 0), ("0", 0), ("4096", 4096), ("500k", 512_000), ("1.5M", 3 << 19), ("2 MiB/s", 2 << 20)],
)
def test_rate_limit(text: str, rate: int) -> None:
    found = settings(f"DOWNLOAD_RATE_LIMIT={text}")
    assert (found.rate_limit, found.notes) == (rate, ())


def test_passwords_do_not_appear_in_the_status(host: FakeHost) -> None:
    found = host.with_files({CONF: "SERVER=https://me:s3cr%40t@a.org/\nDOWNLOAD_PASSWORD s3cret"})
    assert (found.repository_url(), found.user, found.password) == ("https://a.org", "me", "s3cr@t")
    assert "s3cr" not in repr(found)


def test_password_is_used_verbatim() -> None:
    found = settings("DOWNLOAD_USER=me\nDOWNLOAD_PASSWORD=' a#b\"=c '\n")
    assert (found.user, found.password) == ("me", ' a#b"=c ')
    assert "a#b" not in repr(found)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("SERVER=disabled", "updates are disabled"),
        ("SERVER=Disabled", "updates are disabled"),
        ("SERVER=https://public.update.core-os.net/v1/update/", "Omaha"),
        ("SERVER=example.org", "not a valid URL"),
        ("SERVER=ftp://example.org", "not a valid URL"),
        ("SERVER=https://example.org:port/", "not a valid URL"),
        ("GROUP=", "not a valid channel name"),
        ("GROUP=../x", "not a valid channel name"),
        ("GROUP=beta", "no server is configured for channel beta"),
    ],
)
def test_disabled_or_invalid_server_is_an_error(text: str, expected: str) -> None:
    with pytest.raises(SettingsError, match=expected) as caught:
        settings(text).repository_url()
    assert caught.value.hint


@pytest.mark.parametrize(
    ("text", "strategy", "noted"),
    [
        ("", Strategy.BEST_EFFORT, ""),
        ("REBOOT_STRATEGY=Off", Strategy.OFF, ""),
        ("REBOOT_STRATEGY=best_effort", Strategy.BEST_EFFORT, ""),
        ("REBOOT_STRATEGY=etcd-lock", Strategy.ETCD_LOCK, ""),
        ("REBOOT_STRATEGY=of", Strategy.OFF, "REBOOT_STRATEGY=of is unknown"),
        ("LOCKSMITHD_REBOOT_WINDOW_START=14:00", Strategy.OFF, "must be set together"),
        (
            "REBOOT_WINDOW_START=14\nREBOOT_WINDOW_LENGTH=1h",
            Strategy.OFF,
            "'14' is not a valid time",
        ),
    ],
)
def test_invalid_settings_turn_reboots_off(text: str, strategy: Strategy, noted: str) -> None:
    found = settings(text)
    assert found.strategy is strategy
    assert noted in " ".join(found.notes)
    assert bool(noted) == bool(found.notes)


def test_windows_have_a_zone(tmp_path: Path) -> None:
    window = "LOCKSMITHD_REBOOT_WINDOW_START='Thu 23:00'\nLOCKSMITHD_REBOOT_WINDOW_LENGTH=1h\n"
    assert str(settings(window).window) == "Thursday 23:00 (UTC), for 1:00 h"
    local = tmp_path / "localtime"
    local.symlink_to("/usr/share/zoneinfo/Europe/Berlin")
    assert "(Europe/Berlin)" in str(from_values(parse(window), local).window)
    named = parse(f"{window}LOCKSMITHD_REBOOT_WINDOW_ZONE=Asia/Tokyo")
    assert "(Asia/Tokyo)" in str(from_values(named, local).window)
    wrong = from_values(parse(f"{window}LOCKSMITHD_REBOOT_WINDOW_ZONE=Asia/Tokio"), local)
    assert wrong.strategy is Strategy.OFF
    assert "zone Asia/Tokio is unknown" in wrong.notes[0]


def test_an_unreadable_file_is_an_error(host: FakeHost) -> None:
    host.path(CONF).write_text("GROUP=stable", encoding="utf-16")
    with pytest.raises(SettingsError, match=r"update\.conf: UTF-16"):
        load(host)
    host.path(CONF).unlink()
    host.link(CONF, "moved")
    with pytest.raises(SettingsError, match=r"update\.conf: cannot be read"):
        load(host)


@pytest.mark.parametrize("default", ["stable", "lts2027"])
def test_a_channel_of_the_brand_is_no_group_of_the_update_server(tmp_path, default):
    host = FakeHost.new(tmp_path)
    image = f"GROUP={default}\nSERVER_STABLE=https://s.example\nSERVER_LTS2027=https://l.example\n"
    host.write("/usr/share/coreos/update.conf", image)

    def given(text):
        return host.with_files({"/etc/coreos/update.conf": text})

    server = "UPDATE_SERVER=https://u.example/v1/update/\n"
    found = given(f"{server}GROUP=lts2027\nUPDATE_GROUP=tills\n")
    assert (found.channel, found.group, found.notes) == ("lts2027", "tills", ())
    assert found.repository_url() == "https://l.example"
    found = given(f"{server}GROUP=tills\n")
    assert (found.channel, found.group) == (default, "tills")
    found = given("SERVER_LTS2027=https://mirror.example\n")
    assert (found.repository_url("lts2027"), found.notes) == ("https://mirror.example", ())
    assert "SERVER_LTS2072 is unknown" in given("SERVER_LTS2072=https://m.example\n").notes[0]
