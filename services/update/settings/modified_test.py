from __future__ import annotations

import pytest

from services.lib.release import development
from services.update.settings.testkit import FakeHost


@pytest.mark.parametrize(
    "files", [{"/proc/cmdline": f"ro {development.ARGUMENT}\n"}, {development.RELEASE_FILE: ""}]
)
def test_a_modified_machine_takes_no_automatic_update(
    host: FakeHost, files: dict[str, str]
) -> None:
    assert "this machine is modified" in host.with_files(files).updates_off_reason
