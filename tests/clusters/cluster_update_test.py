import subprocess

import pytest

from tests.clusters import cluster_update_client
from tests.clusters.cluster_update import Outage, overlaps
from tests.harness.used_machine import FEATURES, Generation
from tests.updates.upgrade import applicable


def test_only_outages_that_share_time_overlap():
    outages = [Outage("one", 0, 10), Outage("two", 10, 20), Outage("three", 12, 13)]
    assert overlaps(outages) == [("two", "three")]


def test_the_client_reports_an_acknowledged_write_that_a_member_lacks(monkeypatch, capsys):
    monkeypatch.setattr(cluster_update_client, "write", lambda *_: ({"a", "b"}, 0.5))
    monkeypatch.setattr(cluster_update_client, "stored", {"one": {"a", "b"}, "two": {"a", "c"}}.get)
    cluster_update_client.main("stop", "0.2", "one", "two")
    assert capsys.readouterr().out == '{"acknowledged": 2, "lost": ["b"], "pause": 0.5}\n'


def test_each_release_must_support_more_features_than_the_one_before():
    earlier, this, following = (set(applicable(FEATURES, release)) for release in Generation)
    assert earlier < this < following == set(FEATURES)


@pytest.mark.parametrize("feature", FEATURES, ids=lambda feature: feature.name)
def test_the_scripts_of_a_feature_are_valid_shell(feature):
    for script in (feature.setup, feature.check):
        assert subprocess.run(["sh", "-n"], input=script, text=True, check=False).returncode == 0
