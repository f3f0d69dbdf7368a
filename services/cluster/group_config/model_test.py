from services.cluster.group_config.model import own_metadata, shadow


def test_metadata_that_a_config_changes_does_not_select_groups():
    own, changed = {"role": "web", "zone": "a"}, {"role": "db", "disk": "ssd"}
    shadowed = shadow({}, own, changed)
    assert own_metadata(changed, shadowed) == own
    assert own_metadata(changed | {"rack": "1"}, shadowed) == own | {"rack": "1"}
    shadowed = shadow(shadowed, changed, {"role": "cache"})
    assert own_metadata({"role": "cache"}, shadowed) == own
    assert shadow(shadowed, {"role": "cache"}, own) == {}
