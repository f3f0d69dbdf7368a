from release.branding.brand.trial import differs, missing_helpers, with_hostname
from tools.image.rootfs.installed import SCRIPTS, Installed, Report
from tools.image.tree.nodes import file
from tools.install.step import OTHER_HOST


def notes(*nodes, others=()):
    report = Report(packages=(*(node.origin for node in nodes), *others))
    return list(missing_helpers(Installed({node.path: node for node in nodes}, report)))


def test_cron_is_not_missed_for_a_job_that_a_timer_does():
    php = file("etc/cron.d/php", b"9 * * * * root [ -d /run/systemd/system ] || clean", "php")
    own = file("etc/cron.d/acme", b"9 * * * * root report", "acme")
    assert notes(php, own) == ["without the package cron, the periodic jobs of acme do not run"]


def test_unbound_needs_the_root_key_that_it_only_recommends():
    config = file("etc/unbound/unbound.conf", b"", "unbound")
    assert notes(config) == [
        "without the package dns-root-data, unbound has no trust anchor, and does not start"
    ]
    assert notes(config, others=["dns-root-data"]) == []


def test_a_file_with_the_host_name_of_the_build_is_named_but_a_key_is_refused():
    def made(host, key):
        return file("etc/a.conf", f"host={host}\nkey={key}\n".encode(), SCRIPTS)

    first, second = made("localhost", 1), made(OTHER_HOST, 1)
    assert not differs(first, second)
    assert differs(first, made(OTHER_HOST, 2))
    layer = Installed({second.path: second}, Report())
    (note,) = with_hostname(layer, ())
    assert "/etc/a.conf" in note
    assert list(with_hostname(layer, [second.path])) == []
