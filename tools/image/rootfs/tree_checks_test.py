from tools.elf.check import ElfReport, Violation
from tools.image.rootfs import linker_cache, tree_checks
from tools.image.tree.nodes import file


def test_an_overlays_program_may_need_a_library_on_state_or_in_the_cache():
    nodes = [
        file("usr/share/factory/var/opt/acme/libstate.so.1", b"", "brand"),
        file("usr/lib/acme/libcached.so.1", b"", "acme"),
        file("usr/lib/other/libunlisted.so.1", b"", "acme"),
        file(linker_cache.CACHE, b"\0/usr/lib/acme/libcached.so.1\0", "libc-bin"),
    ]
    violations = tuple(
        Violation("needed", "/usr/bin/a", "brand", f"needs lib{name}.so.1, which is not in /", "")
        for name in ("state", "cached", "unlisted")
    )
    report = ElfReport(files={}, violations=violations)
    kept = tree_checks.for_vendor(report, {node.path: node for node in nodes}, ["acme"], [])
    assert [violation.what for violation in kept.violations] == [violations[2].what]
