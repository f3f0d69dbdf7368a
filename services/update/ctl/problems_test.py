import datetime
from dataclasses import replace

import pytest

from services.lib.errors import StrakeError
from services.lib.release.version import parse_version
from services.update.agent.reboot_report import Report
from services.update.ctl.problems import problems
from services.update.ctl.show import Snapshot
from services.update.locksmith.notices import Notice
from services.update.machine.status import Result, State, Status
from services.update.settings import Settings

NOW = datetime.datetime(2030, 1, 1, tzinfo=datetime.UTC)
OLD, NEW = parse_version("324.0.0"), parse_version("325.0.0")
STAGED = State().after_staging(NEW, OLD, "boot", NOW)


@pytest.mark.parametrize(
    ("changes", "kinds"),
    [
        ({"state": State(pin=OLD)}, []),
        ({"modified": "files"}, ["modified"]),
        ({"state": STAGED, "reboot": Report(pending=True, at=NOW)}, []),
        ({"state": STAGED, "reboot": Report(pending=True, held=True)}, []),
        ({"state": STAGED, "reboot": Report(pending=True)}, ["reboot-needed"]),
        ({"reboot": Report(True, NOW, postponed=Notice("a hook"))}, ["reboot-postponed"]),
        ({"reboot": Report(holding=Notice("unhealthy"))}, ["reboot-lock-held"]),
        ({"state": STAGED.with_result(Result.FAILED)}, ["update-rolled-back"]),
        ({"state": State().after_failure(StrakeError("held back"), NOW)}, ["update-failed"]),
        ({"errors": (StrakeError("unreadable", "repair it"),)}, ["update-settings"]),
    ],
)
def test_only_what_needs_the_owner_is_a_problem(changes, kinds):
    found = list(problems(replace(Snapshot(str(OLD), Settings(), State(), Status()), **changes)))
    assert [each.kind for each in found] == kinds
    assert all(each.hint for each in found)
