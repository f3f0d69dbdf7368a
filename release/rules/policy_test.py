import pytest

from release.rules.policy import ChannelRules, OwnCheck, QualificationPolicy
from release.signing.keys import KeysError, make_test_keyring
from release.signing.keys.keyring import parse_keyring

POLICY = QualificationPolicy(
    "long",
    {"beta": ChannelRules(("slots",), 2, 2), "stable": ChannelRules(("metal",), 0, 1)},
    (
        OwnCheck("till", ("sh", "-c", 'a "${b}" {release}')),
        OwnCheck("soak", ("s", ""), "stable", 9),
    ),
)
GATED = make_test_keyring(QualificationPolicy()).render()
OWN = GATED + "[[qualification.check]]\n"


def test_a_policy_survives_a_round_trip():
    assert parse_keyring(make_test_keyring(POLICY).render(), "x") == make_test_keyring(POLICY)


def test_stable_inherits_from_beta_except_for_days():
    assert POLICY.rules("stable") == ChannelRules(("slots", "metal"), 0, 2)
    assert [each.name for each in POLICY.own_checks("beta")] == ["till"]
    assert [each.name for each in POLICY.own_checks("stable")] == ["till", "soak"]


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (GATED.replace('"short"', '"all"'), "checks = 'all'"),
        (GATED + "[qualification.alpha]\ndays = 1", "unknown key alpha"),
        (GATED + "[qualification.beta]\nday = 1", "unknown key day"),
        (GATED + "[qualification.beta]\ndays = 99999999", "at most"),
        (GATED.replace('["qualifiers"]', '["qualifiers", "beta"]'), "can have no other role"),
        (GATED.replace('["qualifiers"]', '["rebuilders"]'), "requires a key with the role"),
        (OWN + 'name = "days"\ncommand = ["x"]', "reserved"),
        (OWN + 'name = "x"\ncommand = []', "command is empty"),
        (OWN + 'name = "x"\ncommand = ["", "x"]', "command is empty"),
        (OWN + 'name = "x"\ncommand = ["{relase}"]', "unknown field"),
    ],
    ids=lambda value: value if len(value) < 40 else "",
)
def test_a_wrong_policy_is_named(text, message):
    with pytest.raises(KeysError, match=message):
        parse_keyring(text, "x")
