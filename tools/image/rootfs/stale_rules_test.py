import pytest

from tools.image.errors import DataError, TreeError
from tools.image.rootfs import stale_rules


def build(base, own=(), failure=None):
    with stale_rules.collected() as stale:
        stale += (*stale_rules.read(base), *own)
        if failure:
            raise failure


def test_the_rules_of_both_steps_are_reported_with_a_later_error(tmp_path):
    stale_rules.write(tmp_path, ["first", "second"])
    with pytest.raises(DataError) as caught:
        build(tmp_path, ["third"], TreeError("a problem:\n  a link dangles"))
    assert caught.value.message.splitlines() == [
        "the packages do not fit 3 rules:",
        *("  first", "  second", "  third", "  also, a problem:", "    a link dangles"),
    ]


def test_one_stale_rule_fails_a_build_that_is_otherwise_good(tmp_path):
    stale_rules.write(tmp_path, [])
    build(tmp_path)
    with pytest.raises(DataError, match="1 rule:"):
        build(tmp_path, ["only"])
    with pytest.raises(TreeError):
        build(tmp_path, failure=TreeError("other"))
