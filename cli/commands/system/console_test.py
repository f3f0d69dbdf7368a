from contextlib import ExitStack, nullcontext
from types import SimpleNamespace

from cli.commands.system import console
from services.lib.errors import StrakeError


def test_a_slow_boot_does_not_end_the_wait_for_the_machine(monkeypatch):
    failures = [StrakeError("the ssh server did not respond within 180 s")] * 2

    def local(name):
        if failures:
            raise failures.pop()
        return name

    monkeypatch.setattr(console, "_RETRY_S", 0)
    monkeypatch.setattr(console, "_local", local)
    monkeypatch.setattr(console, "vm_dir", lambda: None)
    monkeypatch.setattr(console, "running", lambda *_: None)
    monkeypatch.setattr(console, "connected", lambda *target: nullcontext(target))
    old = SimpleNamespace(machine=SimpleNamespace(name="one"), port=9)
    assert console._reconnect(ExitStack(), old, lambda _: None, local=True) == ("one", 9)
