import base64
import os
import re
import subprocess

import pytest

from tools.vm import probe
from tools.vm.lines import Line

REPORT = """
STRAKE-BEGIN
uptime=21.50
MemTotal=495000
MemAvailable=430000
state=degraded
userspace=2500000
finished=9250000
failed=b.service
failed=a.service
preinit=1.924000
version="1.0.0"
STRAKE-END
"""


def test_a_report_is_read() -> None:
    report = probe.parse(REPORT)
    assert report == probe.GuestReport(
        uptime=21.5,
        memory_total=495000,
        memory_available=430000,
        state="degraded",
        failed_units=("a.service", "b.service"),
        userspace=2.5,
        finished=9.25,
        preinit=1.924,
        version="1.0.0",
    )


def test_unknown_times_are_none() -> None:
    assert probe.parse(REPORT.replace("preinit=1.924000", "preinit=")).preinit is None


@pytest.mark.parametrize(
    ("text", "message"),
    [
        pytest.param("", "incomplete", id="nothing"),
        pytest.param(REPORT.replace("STRAKE-END", ""), "incomplete", id="cut"),
        pytest.param(REPORT.replace("MemTotal=495000", ""), "lacks 'MemTotal'", id="lacking"),
        pytest.param(REPORT.replace("495000", "much"), "invalid literal", id="no-number"),
    ],
)
def test_a_bad_report_is_refused(text: str, message: str) -> None:
    with pytest.raises(ValueError, match=message):
        probe.parse(text)


def test_the_kernels_start_follows_from_the_uptime() -> None:
    lines = (Line(24.0, "STRAKE-BEGIN"), Line(24.25, "uptime=21.50"))
    assert probe.kernel_start(lines, probe.parse(REPORT)) == 2.75


def test_credentials_start_a_timer_after_boot() -> None:
    found = {credential.name: credential.value.decode() for credential in probe.credentials(7)}
    rule = found["udev.rules.90-strake-probe"]
    texts = [base64.b64decode(text).decode() for text in re.findall(r"echo (\S+) \| base64", rule)]
    assert rule.startswith('ACTION=="add", SUBSYSTEM=="net", KERNEL=="lo", RUN+="/bin/sh -c ')
    assert "start strake-probe.timer'" in rule
    assert not {"%", "$"} & set(rule)  # udev would expand them
    assert "/strake.probe\n" in texts[0]
    assert "After=multi-user.target\n[Timer]\nOnActiveSec=7s" in texts[1]
    assert found["strake.probe"] == probe.SCRIPT


def test_a_unit_that_an_ordering_cycle_left_out_counts_as_failed(tmp_path) -> None:
    dropped = "a.target: Job {}/start deleted to break ordering cycle starting with a.target/start"
    programs = {
        "journalctl": "".join(f"echo '{dropped.format(name)}'\n" for name in ("down", "up")),
        "systemctl": "case $* in *is-active*down) exit 3 ;; show*) echo 1 ;; esac\n",
        "dmesg": "",
    }
    for name, text in programs.items():
        (tmp_path / name).write_text(f"#!/bin/sh\n{text}")
        (tmp_path / name).chmod(0o755)
    env = {"PATH": f"{tmp_path}:{os.environ['PATH']}"}
    done = subprocess.run(["sh", "-c", probe.SCRIPT], env=env, capture_output=True, text=True)
    assert probe.parse(done.stdout).failed_units == ("down",)
