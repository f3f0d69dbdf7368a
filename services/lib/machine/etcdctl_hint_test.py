import pytest

from services.lib.machine.etcdctl_hint import hint

V2 = 'ExecStart=/bin/sh -c "etcdctl set /a 1; etcdctl get /a"'
FILES = {
    "/etc/api": "# for the old units\nETCDCTL_API=2\n",
    "/etc/other": "#ETCDCTL_API=2\nA=b\n",
    "/opt/old": "#!/bin/sh\netcdctl \\\n  watch /a\netcdctl rm /a\n",
    "/opt/fixed": "#!/bin/sh\nexport ETCDCTL_API=2\netcdctl watch /a\netcdctl rm /a\n",
}


def advice(lines):
    return hint(f"[Service]\n{lines}\n", FILES.get)


@pytest.mark.parametrize(
    ("lines", "verb"),
    [
        (V2, "get"),
        (V2.replace("; ", "; \\\r\n  "), "get"),
        (f"#Environment=ETCDCTL_API=2\nEnvironmentFile=-/etc/other\n{V2}", "get"),
        (f"EnvironmentFile=/etc/environment\n{V2}", "get"),
        ("ExecStart=/usr/bin/etcdctl watch --recursive /a", "watch"),
        ("ExecStart=etcdctl --endpoints http://10.0.0.1:4001 member list", "member"),
        ("ExecStart=etcdctl get /a\n[Unit]\nAfter=etcd2.service", "get"),
        ('ExecStart=/bin/sh -c "docker run app -N `etcdctl get /name`"', "get"),
        ("ExecStart=/bin/sh -c 'app $$(/usr/bin/etcdctl get /name 2>/dev/null)'", "get"),
        ("ExecStart=/bin/sh /opt/old", "watch"),
    ],
)
def test_units_for_v2(lines, verb):
    assert f"`etcdctl {verb}` is v3: add Environment=ETCDCTL_API=2" in advice(lines)


@pytest.mark.parametrize(
    "lines",
    [
        f"Environment=ETCDCTL_API=2\n{V2}",
        f'Environment="A=b" "ETCDCTL_API=3"\n{V2}',
        f"PassEnvironment=ETCDCTL_API\n{V2}",
        f"EnvironmentFile=/etc/api\n{V2}",
        f"EnvironmentFile=/etc/unknown\n{V2}",
        V2.replace("etcdctl get", "ETCDCTL_API=2 etcdctl get"),
        V2.replace("etcdctl set", ". /etc/api; etcdctl set"),
        V2.replace("etcdctl get", "etcdctl --peers a:4001 get"),
        V2.replace("etcdctl get", "docker exec etcd etcdctl get"),
        V2.replace("etcdctl get", "/opt/bin/etcdctl get"),
        V2.replace("get", "get --print-value-only"),
        V2.replace("get", "ls"),
        "ExecStart=/opt/fixed",
        "ExecStart=etcdctl set /a get",
        "ExecStart=etcdctl get /a",
        "ExecStart=/bin/sh -c 'app $(etcdctl get /a | tail -1)'",
        "ExecStartPre=etcdctl put /a 1\nExecStart=etcdctl get /a\n[Unit]\nAfter=etcd2.service",
        "ExecStart=etcdctl get /a\n[Unit]\nDescription=replaces etcdctl set on :4001",
    ],
)
def test_no_false_alarms(lines):
    assert advice(lines) == ""
