from release.branding.brand.trial import missing_helpers
from tools.image.rootfs.installed import Installed, Report
from tools.image.tree.nodes import file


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
