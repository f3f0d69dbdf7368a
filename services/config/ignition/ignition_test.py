import json

import pytest

from services.config.desired import Directory, DropIn, File, Link, Remote, Transport, Unit, User
from services.config.ignition.testkit import KEY, desired, errors, read, warnings, with_version

CORE = {"passwd": {"users": [{"name": "core", "sshAuthorizedKeys": [KEY, "${KEY}"]}]}}


def files(*files):
    return {"storage": {"files": list(files)}}


def test_complete_config():
    state = desired(
        {
            **CORE,
            "storage": {
                "files": [
                    {
                        "path": "/etc/motd",
                        "contents": {"source": "data:,hello%0A"},
                        "mode": 384,
                        "user": {"name": "core"},
                        "group": {"id": 100},
                    },
                    {"path": "/opt/x", "contents": {"source": "http://a/x"}, "overwrite": True},
                ],
                "directories": [{"path": "/opt/a/b"}, {"path": "/opt/a", "mode": 448}],
                "links": [{"path": "/etc/localtime", "target": "/usr/share/zoneinfo/UTC"}],
            },
            "systemd": {
                "units": [
                    {
                        "name": "a.service",
                        "enabled": True,
                        "contents": "[Service]\nExecStart=/bin/true\n[Install]\nWantedBy=x.target",
                        "dropins": [
                            {"name": "10.conf", "contents": "[Unit]\n"},
                            {"name": "2.conf"},
                        ],
                    }
                ]
            },
        }
    )
    assert state.first_boot_only
    assert state.users == (User("core", keys=(KEY, "${KEY}")),)
    assert state.files[:2] == (
        File("/etc/motd", b"hello\n", 0o600, "core", "100", overwrite=False),
        File("/opt/x", Remote("http://a/x", transport=Transport(retry_s=None)), overwrite=True),
    )
    assert state.directories == (Directory("/opt/a", 0o700), Directory("/opt/a/b"))
    assert state.links == (Link("/etc/localtime", "/usr/share/zoneinfo/UTC"),)
    assert state.units == (
        Unit(
            "a.service",
            "[Service]\nExecStart=/bin/true\n[Install]\nWantedBy=x.target",
            (DropIn("10.conf", "[Unit]\n"),),
            enabled=True,
        ),
    )


def test_file_without_contents_keeps_existing_content():
    kept = desired(files({"path": "/etc/a", "append": [{"source": "data:,x"}], "mode": 420}))
    assert kept.files == (
        File("/etc/a", b"", 0o644, overwrite=False, append=(b"x",), keep_existing=True),
    )


def test_hostname_file_sets_the_hostname():
    named = desired(files({"path": "/etc/hostname", "contents": {"source": "data:,node-1%0A"}}))
    assert named.hostname == "node-1"


def test_enabled_units_are_written_to_a_preset():
    units = [
        {"name": "b.service", "enabled": True},
        {"name": "a@2.service", "enabled": True},
        {"name": "a@1.service", "enabled": True},
        {"name": "c.timer", "enabled": False},
        {"name": "d.service", "mask": True},
    ]
    preset = desired({"systemd": {"units": units}}).files[0]
    assert preset.content == b"enable a@.service 2 1\nenable b.service\ndisable c.timer\n"


@pytest.mark.parametrize(("given", "password"), [(None, None), ("", "*"), ("$6$x$y", "$6$x$y")])
def test_empty_password_hash_disables_password_login(given, password):
    user = {"name": "a", "passwordHash": given}
    assert desired({"passwd": {"users": [user]}}).users[0].password == password


@pytest.mark.parametrize(
    "version", ["2.0.0", "2.1.0", "2.2.0", "2.3.0", "2.4.0", *(f"3.{n}.0" for n in range(7))]
)
def test_all_versions(version):
    assert desired(CORE, version).users[0].keys[0] == KEY


@pytest.mark.parametrize(
    ("version", "text"),
    [
        ("3.7.0", "unsupported config version (3.7.0)"),
        ("2.5.0", "unsupported config version (2.5.0)"),
        ("3.7.0-experimental", "unsupported config version (3.7.0-experimental)"),
        ("3.0.1", "unsupported config version (3.0.1)"),
        ("1.0.0", "unsupported config version (1.0.0)"),
        ("3", "invalid config version (couldn't parse): 3"),
        (3, "invalid config version (couldn't parse): 3"),
    ],
)
def test_other_versions(version, text):
    (error,) = errors(read({}, version))
    assert text in error


@pytest.mark.parametrize(
    ("text", "found"),
    [
        ("{}", "line 1: error: invalid config version (couldn't parse)"),
        ('{\n"ignitionVersion": 1}', "line 2: error: unsupported config version (1)"),
        ("[]", "line 1: error: config is not valid"),
        ('{"a": 1,\n}', "line 2: error: invalid character '}' looking for beginning of object key"),
        ('{"ignition":\n{"version": null}}', "line 2: error: invalid config version"),
        ('{"ignition": "3.0.0"}', "line 1: error: invalid config version"),
    ],
)
def test_json_that_is_not_a_config(text, found):
    (error,) = errors(read(text))
    assert error.startswith(found)


def test_unused_keys_get_suggestions():
    tree = {
        "passwd": {"users": [{"name": "core", "sshAuthorisedKeys": [], "SHELL": "/bin/bash"}]},
        "systemd": {"units": [{"name": "a.service", "enable": True}]},
        "kernelArguments": {},
        "colour": 1,
    }
    assert warnings(read(tree, "3.2.0")) == [
        "line 6: warning: unused key sshAuthorisedKeys, did you mean sshAuthorizedKeys?",
        "line 7: warning: key SHELL is read as shell",
        "line 15: warning: unused key enable: renamed to enabled in spec 3.0",
        "line 19: warning: unused key kernelArguments: supported since 3.3.0",
        "line 20: warning: unused key colour",
    ]


def test_duplicate_key():
    text = '{"ignition": {"version": "3.0.0"},\n"passwd": {},\n"passwd": {}}'
    assert warnings(read(text)) == [
        'line 3: warning: duplicate key "passwd": the last value is used'
    ]


@pytest.mark.parametrize(
    ("file", "text"),
    [
        ({"mode": "0644"}, 'incorrect type for "mode" (want number): 0644 is 420 in decimal'),
        ({"mode": 420.5}, 'incorrect type for "mode" (want number)'),
        ({"overwrite": "yes"}, 'incorrect type for "overwrite" (want true or false)'),
        ({"append": {}}, 'incorrect type for "append" (want list)'),
        ({"contents": "hello"}, 'incorrect type for "contents" (want object)'),
        ({"contents": {"inline": "hello"}}, "source is required: without it, there is no content"),
    ],
)
def test_wrong_value_type(file, text):
    (error,) = errors(read(files({"path": "/etc/a", **file})))
    assert error.endswith(text)


def test_null_means_unset():
    file = {"path": "/etc/a", "contents": {"source": None, "verification": {}}, "mode": None}
    assert desired({**files(file), "systemd": None}).files[0].keep_existing


def test_ssh_keys_are_extracted_from_a_rejected_config():
    refused = read({**CORE, "storage": {"raid": [{"name": "a", "level": "raid1"}]}})
    assert refused.desired is None and refused.keys == (KEY,)
    assert read({**CORE, "storage": 1}).keys == (KEY,)
    assert read(CORE, "9.0.0").keys == (KEY,)
    assert read(CORE).keys == read(CORE, "2.0.0").keys == (KEY,)  # applying may still fail
    assert read(json.dumps({"ignitionVersion": 1, **CORE})).keys == (KEY,)


def test_referenced_configs_are_merged():
    web = {
        "http://a/deep": with_version(files({"path": "/etc/a", "mode": 384}), "3.6.0"),
        "http://a/other": with_version(
            {
                "ignition": {"config": {"merge": [{"source": "http://a/deep"}]}},
                **files({"path": "/etc/a", "contents": {"source": "data:,other"}}),
            }
        ),
    }
    tree = {
        "ignition": {"config": {"merge": [{"source": "http://a/other"}]}},
        **files({"path": "/etc/a", "contents": {"source": "data:,mine"}, "user": {"id": 1000}}),
    }
    assert desired(tree, web=web).files == (
        File("/etc/a", b"other", 0o600, "1000", overwrite=False),
    )


def test_replaced_config_is_ignored():
    tree = {
        "ignition": {"config": {"replace": {"source": "http://a/new"}}},
        "storage": {"luks": [{"name": "a"}]},
    }
    assert desired(tree, web={"http://a/new": with_version(CORE)}).users[0].name == "core"


@pytest.mark.parametrize(
    ("found", "text"),
    [
        (None, "http://a/x: 404 Not Found"),
        (b"\xff\xfe", "http://a/x: config is not valid"),
        (b"{,}", "http://a/x: line 1: invalid character ','"),
        (
            with_version({}, "2.2.0"),
            "line 1: unsupported config version in a config of version 3.4",
        ),
        (with_version(files({"path": "a"})), "http://a/x: line 1: path not absolute"),
        (with_version(files({"path": "/etc/l/a"})), "configs: file path includes link in config"),
    ],
)
def test_errors_in_a_referenced_config(found, text):
    tree = {
        "ignition": {"config": {"merge": [{"source": "http://a/x"}]}},
        "storage": {"links": [{"path": "/etc/l", "target": "/etc/x"}]},
    }
    (error,) = errors(read(tree, web={"http://a/x": found} if found else {}))
    assert text in error
    assert error.startswith(("line 5:", "line 3:"))


def test_reference_cycles_are_detected():
    tree = {"ignition": {"config": {"merge": [{"source": "http://a/x"}]}}}
    (error,) = errors(read(tree, web={"http://a/x": with_version(tree)}))
    assert error == "line 5: error: http://a/x: line 1: http://a/x refers to itself"


def test_reference_depth_is_limited():
    web = {
        f"http://a/{n}": with_version(
            {"ignition": {"config": {"replace": {"source": f"http://a/{n + 1}"}}}}
        )
        for n in range(20)
    }
    (error,) = errors(read(web["http://a/0"], web=web))
    assert error.endswith("config references are nested deeper than 10 levels")


def test_config_embedded_in_a_data_url():
    inner = json.dumps(with_version(CORE))
    source = "data:," + "".join(f"%{byte:02X}" for byte in inner.encode())
    tree = {"ignition": {"config": {"merge": [{"source": source}]}}}
    assert desired(tree).users[0].name == "core"


def test_proxy_tls_and_timeout_settings():
    ca = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"
    tree = {
        "ignition": {
            "proxy": {"httpProxy": "http://proxy", "noProxy": ["a.b", "10.0.0.0/8"]},
            "security": {"tls": {"certificateAuthorities": [{"source": "http://a/ca"}]}},
            "timeouts": {"httpResponseHeaders": 20},
        },
        **files({"path": "/etc/a", "contents": {"source": "https://a/b"}}),
    }
    web = {"http://a/ca": ca.encode()}
    proxies = (("http", "http://proxy"), ("https", "http://proxy"), ("no", "a.b,10.0.0.0/8"))
    assert desired(tree, web=web).files[0].content == Remote(
        "https://a/b", transport=Transport(proxies, ca, 20, retry_s=None)
    )
    assert errors(read(tree, web={"http://a/ca": b"x"}))[0].endswith("no certificate in PEM format")
    assert errors(read(tree))[0].endswith("404 Not Found")
