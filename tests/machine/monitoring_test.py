"""Metrics, alert rules and the journal, with the real promtool and systemd-journal-remote."""

import json
from pathlib import Path

import pytest

from services.lib import proc
from tests.harness.programs import package_tree, programs
from tests.harness.scenario.shell import fail, output, retry, succeed
from tools.lab import Lab

UPLOAD = "strake-journal-upload"
CERTIFICATE = (
    "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -subj /CN=logs"
    " -addext subjectAltName=IP:127.0.0.1 -keyout /opt/key -out /opt/cert"
)
RECEIVE = (
    "systemd-run --quiet --collect --unit=receiver"
    " --setenv=LD_LIBRARY_PATH=/opt /opt/systemd-journal-remote --listen-https=127.0.0.1:19532"
    " --key=/opt/key --cert=/opt/cert --split-mode=none --output=/opt/all.journal"
)
RECEIVED = "journalctl --file='/opt/all*.journal' --identifier=trial --output=cat"
PROBLEMS = "{ strakectl health || :; }"

# Series with one sample in five minutes, the hours to wait, and the alert that must then fire.
ALERTS = [
    ({'machine_problem{severity="critical"}': "1x12"}, 1, "MachineHasCriticalProblem"),
    ({'machine_problem{severity="warning"}': "1x36"}, 3, "MachineNeedsAttention"),
    ({'up{job="machines"}': "1 0x900", 'machine_info{job="machines"}': "1"}, 72, "MachineIsSilent"),
    ({'up{job="other"}': "1 0x12", 'machine_info{job="other"}': "1"}, 1, "MachineIsSilent"),
    ({'up{job="database"}': "0x12"}, 1, None),
    (
        {
            "machine_update_last_check_timestamp_seconds": "0x400",
            "machine_update_automatic": "1x400",
        },
        27,
        "UpdateChecksHaveStopped",
    ),
    ({"machine_update_rolled_back": "1x12"}, 1, "UpdateWasRolledBack"),
    ({"machine_reboot_pending": "1x2400"}, 193, "RebootIsOverdue"),
    ({"machine_reboot_pending": "1x300"}, 24, None),
    (
        {"machine_filesystem_avail_bytes": "300-2x36", "machine_filesystem_size_bytes": "1000x36"},
        3,
        "DiskWillFillUp",
    ),
]


@pytest.fixture(scope="module")
def system(way):
    with Lab(way) as lab:
        system = lab.start("one")
        succeed(system, "systemctl is-system-running --wait")
        yield system


def promtool(*arguments, stdin=""):
    done = proc.run(
        [programs("monitoring") / "promtool", *arguments], stdin=stdin.encode(), check=False
    )
    assert done.returncode == 0, (done.stdout + done.stderr).decode()


def test_promtool_accepts_the_metrics(system):
    problem = {"kind": "odd", "message": "it is odd", "subject": 'a "b"\\\nü'}
    script = """cat >/run/strake/problems/odd.json; systemctl start strake-metrics.socket
    curl --fail --silent --show-error http://127.0.0.1:9101/metrics
    rm /run/strake/problems/odd.json"""
    metrics = output(system, script, json.dumps([problem, problem | {"message": "again"}]))
    assert 'kind="odd"' in metrics
    promtool("check", "metrics", stdin=f"{metrics}\n")


def test_each_alert_fires_when_it_should(system, tmp_path):
    rules, cases = tmp_path / "alerts.yml", tmp_path / "cases.json"
    rules.write_text(output(system, "cat /usr/lib/strake/alerts.yml"))
    promtool("check", "rules", rules)
    assert rules.read_text().count("- alert:") == len({name for *_, name in ALERTS if name})
    tests = [
        {
            "interval": "5m",
            "input_series": [{"series": name, "values": text} for name, text in series.items()],
            "promql_expr_test": [
                {
                    "expr": 'count by (alertname) (ALERTS{alertstate="firing"})',
                    "eval_time": f"{hours}h",
                    "exp_samples": [{"labels": f'{{alertname="{alert}"}}', "value": 1}]
                    if alert
                    else [],
                }
            ],
        }
        for series, hours, alert in ALERTS
    ]
    suite = {"rule_files": [str(rules)], "evaluation_interval": "5m", "tests": tests}
    cases.write_text(json.dumps(suite))
    promtool("test", "rules", cases)


def test_a_crash_loop_is_a_problem_in_each_of_its_phases(system):
    crash = "sh -c 'test -e /run/stay && exec sleep infinity; exit 1'"
    options = "--property=Restart=always --property=RestartSec=1 --property=StartLimitIntervalSec=0"
    succeed(system, f"systemd-run --quiet --unit=loop {options} {crash}")
    retry(system, f"{PROBLEMS} | grep 'loop.service keeps failing'")
    retry(system, "touch /run/stay; pgrep -f '^sleep infinity'")
    assert "loop.service keeps failing" in output(system, PROBLEMS)
    assert "loop.service" not in output(system, f"systemctl restart loop; {PROBLEMS}")


def test_the_journal_arrives_whole_through_an_outage_and_a_reboot(system):
    tree = package_tree("monitoring") / "usr/lib"
    for path in ("systemd/systemd-journal-remote", "x86_64-linux-gnu/libmicrohttpd.so.12"):
        copy = f"/opt/{Path(path).name}"
        system.run(f"cat >{copy}; chmod +x {copy}", stdin=(tree / path).read_bytes())
    script = f"""{CERTIFICATE}; {RECEIVE}
    mkdir -p /etc/strake /etc/systemd/system/{UPLOAD}.service.d
    printf '[Service]\\nRestartSec=1\\n' >/etc/systemd/system/{UPLOAD}.service.d/fast.conf
    cat >/etc/strake/journal-upload.conf
    seq 2500 | systemd-cat --identifier=trial
    systemctl enable --now {UPLOAD}.timer"""
    succeed(system, script, "URL=https://127.0.0.1:19532\r\nCA_FILE=/opt/cert\r\n")
    retry(system, f"{RECEIVED} | grep -x 2500")

    succeed(system, "systemctl stop receiver; logger --tag=trial 2501")
    retry(system, f"{PROBLEMS} | grep '{UPLOAD}.service keeps failing'", interval=2)
    system.reboot()
    succeed(system, f"{RECEIVE}; logger --tag=trial 2502")
    retry(system, f"{RECEIVED} | grep -x 2502")
    assert output(system, RECEIVED).split() == [str(number) for number in range(1, 2503)]
    retry(system, f"! {PROBLEMS} | grep {UPLOAD}")


PICKY_SERVER = """
import http.server
class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    def do_POST(self):
        body = b""
        while size := int(self.rfile.readline(), 16):
            body += self.rfile.read(size + 2)[:-2]
        self.rfile.readline()
        is_small = b"x" * 20000 not in body
        with open("/opt/picky", "ab") as file:
            file.write(body if is_small else b"")
        self.send_response(202 if is_small else 413)
        self.send_header("Content-Length", "0")
        self.end_headers()
http.server.HTTPServer(("127.0.0.1", 19533), Handler).serve_forever()
"""


def test_an_entry_that_is_too_large_holds_back_no_other(system):
    script = f"""cat >/opt/picky.py; systemd-run --property=StandardError=null python3 /opt/picky.py
    mkdir -p /etc/strake; echo URL=http://127.0.0.1:19533 >/etc/strake/journal-upload.conf
    printf 'before\\n%s\\nafter\\n' "$(head -c 30000 /dev/zero | tr '\\0' x)" | systemd-cat
    systemctl restart {UPLOAD}.timer"""
    succeed(system, script, PICKY_SERVER)
    retry(system, "grep -a 'this entry was skipped' /opt/picky")
    found = output(system, "grep -axE 'MESSAGE=(before|after)' /opt/picky")
    assert found.split() == ["MESSAGE=before", "MESSAGE=after"]
    succeed(system, f"systemctl stop {UPLOAD}.timer")


def test_settings_with_a_byte_order_mark_are_refused_by_name(system):
    script = f"""mkdir -p /etc/strake
    printf '\\357\\273\\277URL=http://127.0.0.1:1\\n' >/etc/strake/journal-upload.conf
    systemctl restart {UPLOAD}.timer"""
    succeed(system, script)
    retry(system, f"journalctl --unit={UPLOAD} | grep 'byte order mark'")
    succeed(system, f"systemctl disable --now {UPLOAD}.timer")
    retry(system, f"systemctl show --value --property=ActiveState {UPLOAD} | grep -vx activating")
    fail(system, f"systemctl is-active {UPLOAD}", reason="inactive|failed")
