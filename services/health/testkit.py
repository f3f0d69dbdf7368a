"""A mock of systemctl. tests/machine/in_force_test.py has the same checks against systemd."""

from __future__ import annotations

from collections.abc import Mapping
from types import SimpleNamespace

import pytest

from services.lib.systemd import systemctl

_DEFAULTS = {
    "LoadState": "loaded",
    "ActiveState": "inactive",
    "SubState": "dead",
    "Job": "",
    "Type": "simple",
    "NotifyAccess": "none",
    "RemainAfterExit": "no",
    "Result": "success",
    "ExecMainCode": "0",
    "ExecMainStatus": "0",
    "ConditionResult": "no",
}


class FakeSystemd:
    """A mock of systemd for `ServiceManager`.

    `units` maps each name to its properties, such as "ActiveState=active SubState=running".
    `requests` records the verb of each call: "list-units" or "show".
    """

    def __init__(self, units: Mapping[str, str]) -> None:
        self._units = units
        self.requests: list[str] = []

    def ask(self, *words: str) -> str:
        """Return the output of `systemctl list-units` or `systemctl show`."""
        if "list-units" in words:
            self.requests.append("list-units")
            return "".join(
                f"{name} loaded {values['ActiveState']} {values['SubState']} A description\n"
                for name, values in ((name, self._values(name)) for name in self._units)
                if values["ActiveState"] != "inactive" or values["Job"]
            )
        self.requests.append("show")
        return "\n".join(
            "".join(f"{key}={value}\n" for key, value in self._values(name).items())
            for name in words[words.index("--") + 1 :]
        )

    def install(self, monkeypatch: pytest.MonkeyPatch) -> FakeSystemd:
        """Answer in place of the system's manager."""
        monkeypatch.setattr(systemctl, "run", lambda *w, **_: SimpleNamespace(text=self.ask(*w)))
        return self

    def _values(self, name: str) -> dict[str, str]:
        given = dict(word.split("=", 1) for word in self._units.get(name, "").split())
        return {"Id": name} | _DEFAULTS | given
