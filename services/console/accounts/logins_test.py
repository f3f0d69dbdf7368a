"""Logins from the journal, in the columns that Cockpit's Accounts page reads."""

from services.console.accounts.logins import last, lastlog, logins

OPENED = "pam_unix(sshd:session): session opened for user {0}(uid=500) by {0}(uid=0)"
CLOSED = "pam_unix(sshd:session): session closed for user {0}"


def entry(minute, pid, message, program="sshd-session", boot="a"):
    return {
        "__REALTIME_TIMESTAMP": str(minute * 60 * 10**6),
        "_BOOT_ID": boot,
        "_PID": str(pid),
        "SYSLOG_IDENTIFIER": program,
        "MESSAGE": message,
    }


JOURNAL = [
    entry(1, 7, "Accepted publickey for core from 192.0.2.1 port 22 ssh2"),
    entry(1, 7, OPENED.format("core")),
    entry(2, 8, OPENED.format("ann"), "cockpit-session"),
    entry(63, 7, CLOSED.format("core")),
    entry(70, 8, CLOSED.format("bob"), boot="b"),
    entry(71, 9, [255, 0]),
    entry(80, 7, OPENED.format("core"), "login", boot="b"),
]


def test_last_pairs_the_start_and_the_end_of_a_login():
    console, web, ssh = last(logins(JOURNAL))
    assert ssh.split() == [
        *("core", "ssh", "192.0.2.1", "1970-01-01T00:01:00+00:00"),
        *("-", "1970-01-01T01:03:00+00:00", "(01:02)"),
    ]
    assert web.split()[:2] == ["ann", "web-console"]
    assert "still" in web
    assert "still" in console


def test_lastlog_has_the_latest_login_of_each_user():
    _, ann, core = lastlog(logins(JOURNAL))
    assert ann.startswith("ann ")
    assert core.split()[-5:] == ["Jan", "01", "01:20:00", "+0000", "1970"]
