from services.cluster.ca import permissions
from services.cluster.group_config.readers import uncovered


def test_only_keys_without_a_grant_are_named():
    held = [*permissions.shared("/fleet/"), permissions.under("READWRITE", "/app/")]
    names = ["/app", "/app/db", "/application", "/fleet/services/web", "/fleet/config", "/"]
    assert uncovered(names, held) == ["/application", "/fleet/config", "/"]
