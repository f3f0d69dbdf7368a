from __future__ import annotations

from pathlib import Path

import pytest

from services.etcd.client.errors import OptionError
from services.etcd.client.options.rules import parse_cluster
from services.etcd.client.options.sources import parse
from services.etcd.client.options.table import OPTIONS
from services.etcd.daemon.config import Compaction, configure
from services.lib.cli.durations import duration


@pytest.mark.parametrize(
    "argv",
    [["--name=one"], ["--name", "one"], ["-name=one"], ["-name", "one"]],
    ids=["equals", "word", "one-dash", "one-dash-word"],
)
def test_go_flag_syntax(argv: list[str]) -> None:
    parsed = parse([*argv, "--pre-vote=false", "--client-cert-auth"], {})
    assert parsed.values["name"] == "one"
    assert parsed.values["pre_vote"] is False
    assert parsed.values["client_cert_auth"] is True
    assert parsed.given == {"name", "pre_vote", "client_cert_auth"}


def test_flags_win_over_variables_and_variables_over_defaults() -> None:
    environ = {"ETCD_NAME": "env", "ETCD_MAX_TXN_OPS": "7"}
    parsed = parse(["--name", "flag"], environ)
    assert (parsed.values["name"], parsed.values["max_txn_ops"]) == ("flag", 7)


def test_empty_variable_counts_as_unset() -> None:
    parsed = parse([], {option.env: "" for option in OPTIONS} | {"ETCD_CONFIG_FILE": ""})
    assert parsed == parse([], {})


URL_FLAGS = tuple(option.name for option in OPTIONS if option.name.endswith("-urls"))


@pytest.mark.parametrize("name", [*URL_FLAGS, "auto-compaction-mode", "log-level", "metrics"])
def test_empty_value_selects_the_default(name: str, tmp_path: Path) -> None:
    path = tmp_path / "etcd.conf.yml"
    path.write_text(f'{name}: ""\n')
    for argv in ([f"--{name}=", "--advertise-client-urls="], [f"--config-file={path}"]):
        assert parse(argv, {}).values == parse([], {}).values


@pytest.mark.parametrize("name", ["max-txn-ops", "pre-vote", "initial-cluster-state", "logger"])
def test_empty_value_is_rejected(name: str) -> None:
    with pytest.raises(OptionError, match=f"invalid value '' for --{name}"):
        parse([f"--{name}="], {})


@pytest.mark.parametrize("name", URL_FLAGS)
@pytest.mark.parametrize("url", ["127.0.0.1:1", "http://127.0.0.1:1/", "http://127.0.0.1"])
def test_all_url_flags_reject_malformed_urls(name: str, url: str) -> None:
    with pytest.raises(OptionError, match=f"--{name}: URL "):
        parse([f"--{name}={url}"], {})


def test_a_file_may_hold_settings_of_other_versions(tmp_path: Path) -> None:
    """Unknown settings are ignored and reported."""
    path = tmp_path / "etcd.conf.yml"
    path.write_text("name: n\ndebug: false\nmax-wals: 7\nlog-package-levels:\n")
    parsed = parse([f"--config-file={path}"], {})
    assert parsed.values["name"] == "n"
    assert parsed.ignored_settings() == ("max-wals", "debug", "log-package-levels")


def test_ignored_settings_are_reported() -> None:
    parsed = parse(["--enable-v2", "--max-wals=5", "--raft-read-timeout=1s", "--name=n"], {})
    assert parsed.ignored_settings() == ("raft-read-timeout",)


def test_only_enable_v2_decides_whether_v2_is_served() -> None:
    others = ["--v2-deprecation=write-only", "--experimental-enable-v2v3=/v2"]
    assert not configure(parse(others, {})).extra["enable_v2"]
    parsed = parse(["--enable-v2", *others], {})
    assert configure(parsed).extra["enable_v2"]
    assert parsed.ignored_settings() == ("v2-deprecation", "experimental-enable-v2v3")


def test_config_file_accepts_upstream_key_names(tmp_path: Path) -> None:
    """Some keys differ from the flag names, and sections may be empty."""
    path = tmp_path / "etcd.conf.yml"
    path.write_text(
        "data-dir:\nsocket-options:\n  reuse-port: true\nclient-transport-security:\n"
        "peer-transport-security:\n  allowed-cn: [a, b]\n  allowed-hostname:\n"
        "experimental-snapshot-catch-up-entries: 7\n"
    )
    values = parse([f"--config-file={path}"], {}).values
    assert values["peer_cert_allowed_cn"] == {"a", "b"}
    assert values["peer_cert_allowed_hostname"] == frozenset()
    assert (values["socket_reuse_port"], values["experimental_snapshot_catchup_entries"]) == (
        True,
        7,
    )


def test_config_file_overrides_flags_and_variables(tmp_path: Path) -> None:
    path = tmp_path / "etcd.conf.yml"
    path.write_text(
        "name: file\nheartbeat-interval: 50\n"
        "listen-client-urls: http://a:1,http://b:2\npre-vote: false\n"
        "client-transport-security:\n  cert-file: c.pem\n  key-file: k.pem\n"
        "peer-transport-security:\n  client-cert-auth: true\n"
    )
    values = parse([f"--config-file={path}", "--name=flag"], {"ETCD_NAME": "env"}).values
    assert values["name"] == "file"
    assert values["heartbeat_interval"] == 50
    assert values["listen_client_urls"] == ("http://a:1", "http://b:2")
    assert (values["cert_file"], values["peer_client_cert_auth"]) == ("c.pem", True)
    assert values["pre_vote"] is False


@pytest.mark.parametrize(
    ("argv", "message"),
    [
        (["--nonsense=1"], "flag provided but not defined: -nonsense"),
        (["--name"], "flag needs an argument: -name"),
        (["etcd"], 'unexpected argument "etcd"'),
        (["--max-txn-ops=many"], "invalid value 'many' for --max-txn-ops"),
        (["--pre-vote=perhaps"], "expected true or false"),
        (["--initial-cluster-state=old"], "expected one of new, existing"),
        (["--experimental-enable-distributed-tracing"], "-tracing is not supported"),
    ],
)
def test_error_messages(argv: list[str], message: str) -> None:
    with pytest.raises(OptionError, match=message):
        parse(argv, {})


@pytest.mark.parametrize(
    ("raw", "seconds"), [("0", 0), ("300ms", 0.3), ("1h30m", 5400), ("1.5s", 1.5), ("10us", 1e-5)]
)
def test_durations(raw: str, seconds: float) -> None:
    assert duration(raw) == pytest.approx(seconds)


@pytest.mark.parametrize("raw", ["5", "ms", "1h 2m", "-1s", ""])
def test_invalid_durations(raw: str) -> None:
    with pytest.raises(ValueError, match="duration"):
        duration(raw)


def test_members_with_several_urls() -> None:
    text = "a=http://h:1,b=https://h:2,a=http://h:3"
    assert parse_cluster(text) == {"a": ("http://h:1", "http://h:3"), "b": ("https://h:2",)}
    with pytest.raises(OptionError, match="name=URL"):
        parse_cluster("http://h:1")


@pytest.mark.parametrize(
    ("argv", "message"),
    [
        (["--election-timeout=400"], "should be at least as 5 times"),
        (["--election-timeout=60000"], "is too long"),
        (["--listen-client-urls=http://h:1"], "--advertise-client-urls is required"),
        (["--cert-file=c.pem"], "--cert-file needs --key-file"),
        (["--listen-peer-urls=ftp://h:1"], "scheme must be http, https, unix"),
        (["--listen-peer-urls=http://h"], "host:port"),
        (["--auto-compaction-retention=soon"], "auto-compaction-retention"),
    ],
)
def test_invalid_configurations(argv: list[str], message: str) -> None:
    with pytest.raises(OptionError, match=message):
        configure(parse(argv, {}))


@pytest.mark.parametrize(
    ("argv", "expected"),
    [
        ([], Compaction()),
        (["--auto-compaction-retention=1"], Compaction(seconds=3600)),
        (["--auto-compaction-retention=5m"], Compaction(seconds=300)),
        (
            ["--auto-compaction-mode=revision", "--auto-compaction-retention=1000"],
            Compaction(revisions=1000),
        ),
    ],
    ids=["never", "hours", "minutes", "revisions"],
)
def test_automatic_compaction(argv: list[str], expected: Compaction) -> None:
    assert configure(parse(argv, {})).compaction == expected


@pytest.mark.parametrize("flag", ["--proxy=on", "--discovery=http://h:1/token"])
def test_a_possible_proxy_need_not_advertise(flag: str) -> None:
    assert parse([flag, "--listen-client-urls=http://localhost:1"], {}).given


def test_an_unquoted_proxy_mode_in_a_file(tmp_path: Path) -> None:
    path = tmp_path / "etcd.conf.yml"
    for mode in ("on", "off"):
        path.write_text(f"proxy: {mode}\n")
        assert parse([f"--config-file={path}"], {}).values["proxy"] == mode


def test_the_flags_that_kubeadm_gives_to_etcd_3_6() -> None:
    argv = ["--feature-gates=InitialCorruptCheck=true", "--watch-progress-notify-interval=5s"]
    parsed = parse(argv, {"ETCD_MAX_LEARNERS": "2"})
    assert parsed.values["experimental_initial_corrupt_check"] is True
    assert parsed.values["experimental_watch_progress_notify_interval"] == 5
    assert parsed.values["experimental_max_learners"] == 2
    assert parsed.ignored_settings() == ()


def test_a_gate_that_is_named_overrides_its_stage(tmp_path: Path) -> None:
    file = tmp_path / "etcd.yaml"
    file.write_text("feature-gates: CompactHashCheck=false,AllAlpha=true,SetMemberLocalAddr=false")
    values = parse([f"--config-file={file}"], {}).values
    assert values["experimental_initial_corrupt_check"]
    assert not values["experimental_compact_hash_check_enabled"]


def test_ignored_settings_of_3_6_are_named_as_they_were_given() -> None:
    parsed = parse(["--memory-mlock", "--feature-gates=StopGRPCServiceOnDefrag=true"], {})
    assert parsed.ignored_settings() == ("memory-mlock", "StopGRPCServiceOnDefrag")


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("--feature-gates=Nothing=true", "unrecognized feature gate Nothing"),
        ("--feature-gates=InitialCorruptCheck", "missing bool value for InitialCorruptCheck"),
        ("--feature-gates=SetMemberLocalAddr=true", "SetMemberLocalAddr is not supported"),
        ("--feature-gates=AllAlpha=true", "SetMemberLocalAddr is not supported"),
        ("--enable-distributed-tracing", "--enable-distributed-tracing is not supported"),
        ("--max-learners=2 --experimental-max-learners=3", "--max-learners contradicts --exp"),
        (
            "--feature-gates=InitialCorruptCheck=false --experimental-initial-corrupt-check",
            "InitialCorruptCheck in --feature-gates contradicts --experimental-initial",
        ),
    ],
)
def test_refused_settings_of_3_6(line: str, message: str) -> None:
    with pytest.raises(OptionError, match=message):
        parse(line.split(), {})
