from __future__ import annotations

from pathlib import Path

import pytest

from services.update.agent.settings import (
    Settings,
    SettingsError,
    Strategy,
    from_values,
    load,
    parse,
)

IMAGE = """\
GROUP=alpha
SERVER_ALPHA=https://alpha.example.org
SERVER_STABLE=https://stable.example.org/
"""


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


def test_local_config_overrides_the_image_defaults(tmp_path: Path) -> None:
    (tmp_path / "image").write_text(f"{IMAGE}REBOOT_STRATEGY=reboot\n")
    (tmp_path / "owner").write_bytes(b"\xef\xbb\xbfSERVER=http://10.0.0.1:8000/strake/\r\n")
    found = load([tmp_path / "missing", tmp_path / "image", tmp_path / "owner"])
    assert (found.channel, found.strategy) == ("alpha", Strategy.REBOOT)
    assert found.repository_url("stable") == "http://10.0.0.1:8000/strake"
    assert not found.channel_is_explicit
    (tmp_path / "owner").write_text("GROUP=alpha")
    assert load([tmp_path / "image", tmp_path / "owner"]).channel_is_explicit


def test_masking_locksmithd_turns_reboots_off(tmp_path: Path) -> None:
    unit = tmp_path / "locksmithd.service"
    assert load([], locksmithd=[unit]).strategy is Strategy.BEST_EFFORT
    unit.symlink_to("/dev/null")
    found = load([], locksmithd=[unit])
    assert found.strategy is Strategy.OFF
    assert "masked" in found.notes[0]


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
        ("SERVER=http://coreupdate.example.org/v1/update", "Omaha"),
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


def test_encoding_error_names_the_file(tmp_path: Path) -> None:
    path = tmp_path / "update.conf"
    path.write_text("GROUP=stable", encoding="utf-16")
    with pytest.raises(SettingsError, match=r"update\.conf: UTF-16"):
        load([path])
