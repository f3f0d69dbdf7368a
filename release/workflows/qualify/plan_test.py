import pytest

from release.rules.policy import ChannelRules, OwnCheck, QualificationPolicy
from release.workflows.cut.checks import DEFERRABLE
from release.workflows.qualify import plan, table
from release.workflows.qualify.errors import QualifyError

LONG = QualificationPolicy("long")


def _names(jobs):
    return [job.name for job in jobs]


@pytest.mark.parametrize("channel", ["beta", "stable"])
def test_the_short_list_has_every_check_that_a_cut_can_skip(channel):
    jobs = plan.required(QualificationPolicy(), channel)
    assert _names(jobs) == ["keys", "boot", "update"]
    assert {check.name for check in DEFERRABLE} <= {job.row.release_check for job in jobs}


def test_the_long_list_has_every_check():
    jobs = plan.required(LONG, "stable")
    assert _names(jobs) == [
        row.name for row in table.load() if row.tier in ("beta", "stable") and not row.optional
    ]
    upgrades = [job.name for job in jobs if job.requirement.upgrade]
    assert upgrades == ["upgrade-previous", "upgrade-previous-encrypted"]


def test_a_brand_adds_rows_and_checks_of_its_own():
    own = (OwnCheck("till", ("x", "{previous}"), "stable"),)
    policy = QualificationPolicy("short", {"beta": ChannelRules(("upgrade-previous",))}, own)
    assert _names(plan.required(policy, "beta"))[3:] == ["upgrade-previous"]
    assert _names(plan.required(policy, "stable"))[3:] == ["upgrade-previous", "till"]
    assert plan.required(policy, "stable")[-1].requirement.upgrade


def test_wrong_names_are_errors():
    with pytest.raises(QualifyError, match="there already is a check named boot"):
        plan.required(QualificationPolicy(own=(OwnCheck("boot", ("true",)),)), "beta")
    with pytest.raises(QualifyError, match="there is no check slotz"):
        plan.required(QualificationPolicy("short", {"stable": ChannelRules(("slotz",))}), "beta")


@pytest.mark.parametrize("count", [1, 2, 3, 7, 200])
def test_shares_cover_each_check_once_and_are_balanced(count):
    jobs = plan.required(LONG, "stable")
    shares = [plan.share(jobs, index, count) for index in range(1, count + 1)]
    assert sorted(name for share in shares for name in _names(share)) == sorted(_names(jobs))
    loads = [sum(job.row.cpu_minutes for job in share) for share in shares]
    assert max(loads) - min(loads) <= max(job.row.cpu_minutes for job in jobs)
