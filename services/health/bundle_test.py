import io
import json
import tarfile

import pytest

from services.health import bundle, secrets


@pytest.mark.parametrize(
    "text",
    [
        "SERVER=https://ann:hunter2@example.org/a",
        "https://ann:a/hunter2@example.org",
        "GET https://example.org/a?signature=hunter2",
        "ETCD_PASSWORD=hunter2",
        '{"token": "a \\" hunter2"}',
        "Authorization: Bearer hunter2hunter2",
        "podman run -e DB=hunter2 db",
        "etcdctl --user root:hunter2",
        "core:$6$hunter2$0123456789abcdef:1",
        "-----BEGIN EC PRIVATE KEY-----\nhunter2\n-----END EC PRIVATE KEY-----",
    ],
)
def test_what_looks_like_a_secret_is_hidden(text):
    assert "hunter2" not in secrets.redact(text)


def test_ordinary_text_and_json_stay_intact():
    text = "Failed password for core from 192.0.2.1: see https://example.org:8080/a@b"
    assert secrets.redact(text) == text
    document = '{"token": "a", "password": null, "server": "https://a:b@c/d?e"}'
    assert json.loads(secrets.redact(document))["server"] == "https://***@c/d?***"


def test_stored_keys_stay_out_of_the_archive(tmp_path):
    (tmp_path / "etc/luks").mkdir(parents=True)
    (tmp_path / "etc/luks/data").write_text("first one\n")
    (tmp_path / "elsewhere").write_text("second one")
    (tmp_path / "etc/crypttab").write_text("b /dev/b /elsewhere\nc /dev/c\n")
    output, known = io.BytesIO(), list(secrets.stored(tmp_path))
    bundle.write(output, "top", [("a.txt", "first one, second one")], known)
    with tarfile.open(fileobj=io.BytesIO(output.getvalue())) as archive:
        assert archive.extractfile("top/a.txt").read() == b"***, ***"


def test_only_the_systems_own_messages_are_taken():
    entries = [
        {"_TRANSPORT": "kernel", "MESSAGE": "I/O error"},
        {"_SYSTEMD_UNIT": "update-engine.service", "MESSAGE": "checking"},
        {"_PID": "1", "UNIT": "db.service", "MESSAGE": "db.service: Failed"},
        {
            "_PID": "1",
            "UNIT": "run-1.service",
            "JOB_RESULT": "done",
            "MESSAGE": "Started db -phush",
        },
        *(
            {"_SYSTEMD_UNIT": f"{name}.service", "MESSAGE": "hush"}
            for name in ("db", "update-dns", "systemd-nspawn@db", "dbus-exporter")
        ),
        {"_SYSTEMD_UNIT": "session-1.scope", "MESSAGE": "sudo: COMMAND=hush"},
    ]
    lines = [json.dumps({"__REALTIME_TIMESTAMP": "0", **entry}) for entry in entries]
    found = [line.split(": ", 1)[1] for line in bundle.journal_lines([*lines, "No journal"])]
    assert found == ["I/O error\n", "checking\n", "db.service: Failed\n", "run-1.service: done\n"]


SYSTEMD = {"_PID": "1", "UNIT": "a.service"}
KERNEL = {"_TRANSPORT": "kernel"}


def bundled(source, message):
    entry = json.dumps({"__REALTIME_TIMESTAMP": "0", "MESSAGE": message, **source})
    return secrets.redact("".join(bundle.journal_lines([entry])))


@pytest.mark.parametrize(
    ("source", "message"),
    [
        (SYSTEMD, "a.service: Ignoring invalid environment assignment 'export A=it's hush': /a"),
        (SYSTEMD, "a.service: Ignoring invalid environment assignment 'A B=c\nhush': /a"),
        (SYSTEMD, "a.service: Ignoring invalid environment assignment 'A B=http://hush:12 a': /a"),
        (SYSTEMD, "a.service: Invalid environment variable name evaluates to nothing: hush"),
        (SYSTEMD, "/etc/systemd/system/a.service:3: Invalid syntax, ignoring: hush"),
        (SYSTEMD, "/usr/bin/a hush was skipped"),
        ({"_PID": "1"}, "/etc/systemd/system.conf:3: Unknown key hush"),
        ({"_SYSTEMD_UNIT": "systemd-udevd.service"}, "sda: Process 'a hush' failed"),
        ({"_SYSTEMD_UNIT": "systemd-networkd.service"}, "/etc/a.netdev:4: Bad key hush"),
        ({"_SYSTEMD_UNIT": "strake-health.service"}, "+ mysql -phush"),
        ({"_SYSTEMD_UNIT": "etcd.service", "SYSLOG_IDENTIFIER": "sh"}, "+ curl -u a:hush"),
        ({"_SYSTEMD_UNIT": "ssh.service"}, "Invalid user hush from 192.0.2.1 port 4"),
        (KERNEL | {"SYSLOG_IDENTIFIER": "quadlet-generator"}, 'file contains line 3: "hush"'),
        (KERNEL, "Command line: ro ignition.config.url=data:;base64,hush"),
        (KERNEL, 'Kernel command line: a="b hush" "c=d hush" ds=nocloud;s=http://a/hush/'),
        (KERNEL, 'Unknown kernel command line parameters "a=hush", will be passed to user space.'),
    ],
)
def test_what_a_message_quotes_is_left_out(source, message):
    assert "hush" not in bundled(source, message)


@pytest.mark.parametrize(
    ("source", "message"),
    [
        (SYSTEMD, "a.service: Main process exited, code=exited, status=1/FAILURE"),
        (SYSTEMD, "a.service: Failed with result 'exit-code'."),
        (SYSTEMD, "a.service: Failed to load environment files: No such file or directory"),
        (KERNEL, "Command line: console=ttyS0,115200n8 quiet net.ifnames=0"),
    ],
)
def test_the_cause_of_a_failure_stays(source, message):
    assert message in bundled(source, message)


def test_the_values_of_the_running_kernels_arguments_are_hidden():
    text = "==> /proc/cmdline <==\nro join=hush\n\nID=a\n"
    assert secrets.redact(text) == text.replace("hush", "***")


def test_a_vendors_services_and_programs_are_collected(tmp_path, monkeypatch):
    (tmp_path / "services").write_text("gate@.service\n")
    (tmp_path / "programs").mkdir()
    for path in (tmp_path / "journalctl", tmp_path / "programs/sensors"):
        path.write_text('#!/bin/sh\necho ran "$4"\n')
        path.chmod(0o755)
    run = bundle.proc.run
    monkeypatch.setattr(bundle.proc, "run", lambda a, **k: run([tmp_path / a[0], *a[1:]], **k))
    assert dict(bundle.vendor_parts(tmp_path / "services", tmp_path / "programs")) == {
        "vendor/gate@.service.txt": "ran --unit=gate@*.service\n",
        "vendor/sensors.txt": "ran \n",
    }
