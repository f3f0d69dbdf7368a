from services.cluster import supervision
from services.fleet.registry import StoreError
from services.lib.runtime import tasks
from services.lib.runtime.retry import Backoff


def test_repeated_failure_is_logged_once(monkeypatch, caplog):
    monkeypatch.setattr(supervision, "_BACKOFF", Backoff(0))
    errors = [StoreError("down"), ExceptionGroup("", [StoreError("down")]), KeyError("bug")]

    async def run():
        if errors:
            raise errors.pop(0)

    tasks.run(supervision.supervise("one", run))
    assert [bool(record.exc_info) for record in caplog.records] == [False, True]


def test_an_outage_is_logged_once_whichever_member_fails(monkeypatch, caplog):
    monkeypatch.setattr(supervision, "_BACKOFF", Backoff(0))
    errors = [StoreError(f"https://10.0.0.{n}:2379: cannot connect to {n}") for n in (1, 2, 3)]

    async def run():
        if errors:
            raise errors.pop(0)

    tasks.run(supervision.supervise("one", run))
    assert len(caplog.records) == 1
