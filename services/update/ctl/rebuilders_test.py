"""What the status and the list of problems say about rebuilders."""

from dataclasses import replace

from services.lib.release.rebuilders import Rebuilder, RebuilderPolicy, RebuilderPolicyError
from services.update.agent.testkit import NOW
from services.update.ctl import show
from services.update.ctl.problems import problems
from services.update.machine import status
from services.update.machine.status import Awaited, State, Status
from services.update.settings import Settings

AWAITED = Awaited("325.0.0", 0, False, "325.0.0 waits for rebuilders", "wait")
WITH_REBUILDERS = Settings(
    rebuilder_policy=RebuilderPolicy(1, (Rebuilder("a", ()), Rebuilder("b", ())))
)
WAITING = show.Snapshot("324.0.0", WITH_REBUILDERS, State(awaited=AWAITED), Status())


def kinds(**changes):
    return [each.kind for each in problems(replace(WAITING, **changes))]


def test_the_status_says_what_the_machine_waits_for(tmp_path):
    status.save(WAITING.state, tmp_path / "state.json")
    assert status.load(tmp_path / "state.json") == WAITING.state
    assert (
        "waiting:    325.0.0 waits for rebuilders\nhint:       wait\n"
        "rebuilders: 1 required, of: a, b\n"
    ) in show.as_text(WAITING, NOW)
    assert show.as_json(WAITING, NOW)["rebuilders"]["waiting"]["version"] == "325.0.0"


def test_problems():
    assert kinds() == ["update-awaits-rebuilders"]
    disputed = State(awaited=replace(AWAITED, disputed=True))
    assert kinds(state=disputed) == ["update-not-reproducible"]
    assert kinds(
        settings=Settings(rebuilder_policy=RebuilderPolicy(error=RebuilderPolicyError("bad")))
    ) == ["update-settings"]


def test_an_outdated_record_is_not_shown():
    assert kinds(settings=Settings()) == kinds(version="325.0.0") == []
