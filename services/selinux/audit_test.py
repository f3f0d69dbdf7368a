"""Tests of the parser of AVC messages."""

from services.selinux import audit

SOURCE = "system_u:system_r:container_t:s0:c1,c2"


def message(details='comm="sh" name="passwd"', pid=812):
    return (
        f"audit: type=1400 audit(1798300000.123:7): avc:  denied  {{ read write }} for  pid={pid} "
        f'{details} dev="vda5" ino=131 scontext={SOURCE} tcontext=system_u:object_r:etc_t:s0 '
        "tclass=file permissive=0"
    )


def test_a_denial():
    assert audit.parse(message()) == audit.Denial(
        "sh", ("read", "write"), "passwd", SOURCE, "system_u:object_r:etc_t:s0", "file"
    )
    assert (audit.type_of(SOURCE), audit.level_of(SOURCE)) == ("container_t", "s0:c1,c2")


def test_only_unquoted_names_are_hex():
    denial = audit.parse(message(f'comm="CAFE" path={b"/srv/my file".hex().upper()}'))
    assert (denial.command, denial.name) == ("CAFE", "/srv/my file")


def test_other_and_truncated_messages_are_ignored():
    assert audit.parse("SELinux:  policy capability open_perms=1") is None
    assert audit.parse(message()[:120]) is None


def test_repetitions_are_counted_and_ordered_by_the_last():
    other = message('comm="cat" name="hosts"')
    groups = audit.group([(1, message()), (2, other), (3, message(pid=9))])
    assert [(g.denial.command, g.count, g.first, g.last) for g in groups] == [
        ("cat", 1, 2, 2),
        ("sh", 2, 1, 3),
    ]


def test_dropped_messages_are_counted():
    lines = ["kauditd_printk_skb: 7 callbacks suppressed", "net_ratelimit: 3 callbacks suppressed"]
    assert audit.suppressed(enumerate(lines * 2)) == 14
