from tests.harness.used_machine import FEATURES, Generation
from tests.updates.upgrade import possible


def test_gear_is_left_out_only_if_the_first_release_lacks_it():
    assert possible(FEATURES, Generation.THIS) == list(FEATURES)
    left_out = set(FEATURES) - set(possible(FEATURES, Generation.EARLIER))
    assert left_out == {feature for feature in FEATURES if "gear " in feature.setup}
    assert left_out
