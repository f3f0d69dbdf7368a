import datetime

from services.lib.trust.vulnerabilities import Assessment, Vulnerability
from services.update_server.model import Application, Channel, Offer, Package, State
from services.update_server.model.advisories import Advisories, PackedList
from services.update_server.policy.catalog import Catalog
from services.update_server.policy.exposure import Build, Question, UpdateStatus

CVE = "CVE-2030-1000"
ENTRY = Vulnerability(CVE, "curl", "high", "2030-01-01T00:00:00Z")


def packed(day, *entries, cleared=""):
    time = datetime.datetime(2030, 1, day, tzinfo=datetime.UTC)
    return {
        "default": PackedList("", time.timestamp(), Assessment(time, entries, cleared).encode())
    }


LISTS = {
    "1": packed(1),
    "2": packed(1, cleared=CVE),
    "3": packed(9, ENTRY),
    "4": packed(9),
    "5": packed(9),
    "6": {"default": PackedList("", 0, b"damaged")},
}
OFFERS = {version: Offer(withdrawn="broken" if version == "4" else None) for version in LISTS}
CATALOG = Catalog(
    Application("os", signed=True),
    {version: Package("os", version, offers={"stable": each}) for version, each in OFFERS.items()},
    {"new": Channel("os", "new", source="stable"), "held": Channel("os", "held", "3", "stable")},
)


def test_a_release_is_free_only_if_readable_advisories_say_so():
    question = Question(Advisories(LISTS), CATALOG, CVE, [Build("3")])
    answers = [question.exposure(Build(version))[0] for version in "1234567"]
    assert answers == ["unknown", "free", "affected", "free", "free", "unknown", "unknown"]
    assert question.exposure(Build("5", "metal"))[0] == "unknown"


def test_a_machine_that_is_up_to_date_by_its_own_account_gets_the_real_reason():
    question = Question(Advisories(LISTS), CATALOG, CVE, [Build("3")])
    idle = UpdateStatus(State.IDLE, "up-to-date")
    delays = [question.delay(Build("3"), channel, idle) for channel in ("held", "new")]
    assert [(each.code, each.fixed_in) for each in delays] == [
        ("channel", "5"),
        ("next-check", "5"),
    ]


def test_what_an_audit_left_out_is_unknown():
    time = datetime.datetime(2030, 1, 9, tzinfo=datetime.UTC)
    partial = PackedList("", 0, Assessment(time, gaps=("no Go code was audited",)).encode())
    question = Question(Advisories(LISTS | {"5": {"default": partial}}), CATALOG, CVE, [Build("3")])
    answer, why = question.exposure(Build("5"))
    assert (answer, why) == ("unknown", "its release was not fully audited: no Go code was audited")


def test_the_reason_judges_the_release_that_a_machine_would_get():
    question = Question(Advisories(LISTS | {"6": packed(9, ENTRY)}), CATALOG, CVE, [Build("3")])
    paused = UpdateStatus(State.WAITING, "paused")
    codes = [question.delay(Build("3"), "new", paused, offered).code for offered in "356"]
    assert codes == ["no-rollout", "paused", "fix-lost"]
