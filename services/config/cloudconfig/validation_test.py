"""Tests that validation matches coreos-cloudinit's tests and output, apart from added hints."""

import pytest

from services.config.cloudconfig import validate


def lines(text):
    return [str(finding) for finding in validate(text)]


def at(line, *above):
    """Return YAML in which `line` is nested under the keys `above`."""
    return "".join(f"{'  ' * depth}{key}:\n" for depth, key in enumerate(above)) + line


@pytest.mark.parametrize(
    "text",
    [
        "",
        "{}",
        "hostname: name",
        "hostname: 4",
        "hostname: true",
        "write-files:\n- {path: /tmp/usr/x, permissions: 0744}\n- {path: /a/../etc/x}",
        "write-files:\n- {path: /etc/x, permissions: '744'}",
        "write_files:\n- {encoding: base64, content: aGVsbG8K}",
        "write_files:\n- {encoding: base64, content: !!binary YUdWc2JHOEsK}",
        "write_files:\n- {encoding: gzip, content: !!binary H4sIAOC3tVQAA8tIzcnJ5wIAIDA6NgYAAAA=}",
        "write_files:\n- {encoding: gz+b64, content: H4sIAOC3tVQAA8tIzcnJ5wIAIDA6NgYAAAA=}",
        "ssh_authorized_keys:\n- key",
        at("    reboot-strategy: off", "coreos", "update"),
        at("    interface: eth0", "coreos", "flannel"),
        at("    - {name: a.service, enable: true, command: start}", "coreos", "units"),
        at("    window-start: Thu 23:00\n    window_length: 1h30m", "coreos", "locksmith"),
        "manage_etc_hosts: localhost",
    ],
)
def test_valid_configs(text):
    assert lines(text) == []


@pytest.mark.parametrize(
    ("text", "found"),
    [
        ("test: 1", ['line 1: warning: unrecognized key "test"']),
        (
            at("    bad-key: 1", "coreos", "flannel"),
            ['line 3: warning: unrecognized key "bad_key"'],
        ),
        (
            at("    proxy: x", "coreos", "etcd"),
            [
                'line 2: warning: deprecated key "etcd" (etcd is no longer shipped in Container'
                " Linux)",
                'line 3: warning: deprecated key "proxy" (etcd2 options no longer work for etcd)',
            ],
        ),
        (
            at("    - x\n    - y", "coreos", "units"),
            [
                'line 3: warning: incorrect type for "units[0]" (want struct)',
                'line 4: warning: incorrect type for "units[1]" (want struct)',
            ],
        ),
        (
            at("    - enable: 4\n    - mask: [x]\n    - runtime: {x: 1}", "coreos", "units"),
            [
                'line 3: warning: incorrect type for "enable" (want bool)',
                'line 4: warning: incorrect type for "mask" (want bool)',
                'line 5: warning: incorrect type for "runtime" (want bool)',
            ],
        ),
        ("hostname: [x]", ['line 1: warning: incorrect type for "hostname" (want string)']),
        ("hostname:", ['line 1: warning: incorrect type for "hostname" (want string)']),
        ("coreos: x", ['line 1: warning: incorrect type for "coreos" (want struct)']),
        ("coreos: [x]", ['line 1: warning: incorrect type for "coreos" (want struct)']),
        ("users: 4", ['line 1: warning: incorrect type for "users" (want []struct)']),
        ("users: {x: 1}", ['line 1: warning: incorrect type for "users" (want []struct)']),
        ("users:\n- [x]", ['line 2: warning: incorrect type for "users[0]" (want struct)']),
        (
            "ssh_authorized_keys:\n- {x: 1}\n-",
            [
                'line 2: warning: incorrect type for "ssh_authorized_keys[0]" (want string)',
                'line 3: warning: incorrect type for "ssh_authorized_keys[1]" (want string)',
            ],
        ),
        (at("    verbosity: x", "coreos", "fleet"), [..., "(want int)"]),
        (at("    agent_ttl: {}", "coreos", "fleet"), [..., "(want string)"]),
        (at("    etcd_request_timeout: x", "coreos", "fleet"), [..., "(want float64)"]),
        (
            at("    reboot_strategy: false", "coreos", "update"),
            ["line 3: error: invalid value false"],
        ),
        (
            at("    window_start: 25:00", "coreos", "locksmith"),
            ["line 3: error: invalid value 25:00"],
        ),
        (at("    - command: lol", "coreos", "units"), ["line 3: error: invalid value lol"]),
        (
            "write_files:\n- permissions: 0888\n  path: /etc/x",
            ["line 2: error: invalid value 0888"],
        ),
        (
            "write_files:\n- encoding: custom\n  content: x",
            [
                "line 2: error: invalid value custom",
                'line 3: error: content cannot be decoded as "custom"',
            ],
        ),
        (
            "write_files:\n- encoding: base64\n  content: !!binary aGVsbG8K",
            ['line 3: error: content cannot be decoded as "base64"'],
        ),
        (
            "write-files:\n- path: /tmp/../usr/x",
            ["line 2: error: file cannot be written to a read-only filesystem"],
        ),
        (
            "coreos:\n  write-files: []",
            [
                'line 2: warning: unrecognized key "write_files"',
                "line 2: info: write_files doesn't belong under coreos",
            ],
        ),
        (at("    discovery: disco", "coreos", "etcd"), [..., "discovery URL is not valid"]),
        ("\t", ["line 1: error: found character that cannot start any token"]),
        ("#hello\na:\na", ["line 3: error: could not find expected ':'"]),
    ],
)
def test_invalid_configs(text, found):
    messages = lines(text)
    if found[0] is ...:
        assert found[1] in messages[-1]
    else:
        assert len(messages) == len(found)
        for ours, theirs in zip(messages, found, strict=True):
            assert ours.startswith(theirs) and ours[len(theirs) :][:2] in ("", ": ")


@pytest.mark.parametrize(
    ("text", "advice"),
    [
        ("ssh_authorised_keys: []", 'did you mean "ssh_authorized_keys"?'),
        ("Hostname: x", 'did you mean "hostname"?'),
        ("units: []", "it belongs under coreos"),
        ("coreos: {users: []}", "it belongs at the top"),
        ("puppet: {}", "add a unit under coreos.units"),
        ("packages: [vim]", "run a container"),
        ("users: [{name: a, password: x}]", "use hashed_passwd or plain_text_passwd"),
        ("flatcar: {units: []}", "everything under it is ignored: use coreos"),
        ("coreos: {update: {reboot_strategy: etcdlock}}", 'did you mean "etcd-lock"?'),
        (
            "coreos: {update: {reboot_strategy: never}}",
            "want etcd-lock, reboot, best-effort or off",
        ),
        ("write_files: [{path: /bin/x}]", "programs go to /opt/bin"),
    ],
)
def test_hints(text, advice):
    (messages,) = lines(text)
    assert messages.endswith(advice) or advice in messages
