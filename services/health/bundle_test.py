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
