import pytest

from services.etcd.api import rpc_pb2 as pb
from services.etcd.member.alarm_report import AlarmReport
from services.etcd.state.state_machine import StateMachine
from services.lib.machine import problems


@pytest.mark.parametrize(("kind", "cause"), [(pb.NOSPACE, "quota of 9"), (pb.CORRUPT, "member ab")])
def test_an_alarm_is_reported_once_until_it_is_cleared(tmp_path, monkeypatch, kind, cause):
    machine, logged = StateMachine(), []
    monkeypatch.setattr(
        "services.etcd.member.alarm_report.log.error", lambda _, text, extra: logged.append(text)
    )
    report = AlarmReport(machine, 9)
    report.directory = tmp_path
    machine.alarms.apply(pb.AlarmRequest(action="ACTIVATE", memberID=0xAB, alarm=kind))
    report.check()
    report.check()
    (problem,) = problems.posted(0, tmp_path)
    assert logged == [problem.message] and cause in problem.message
    assert "alarm disarm" in problem.hint
    machine.alarms.apply(pb.AlarmRequest(action="DEACTIVATE", memberID=0xAB, alarm=kind))
    report.check()
    assert not problems.posted(0, tmp_path)
