import pytest

from services.health import public_keys
from services.lib.machine import virtualization
from services.lib.trust.layout import PINNED_ROOT, TEST_KEY


@pytest.mark.parametrize(("label", "subjects"), [(TEST_KEY, ["updates"]), ("other", [])])
def test_a_physical_machine_names_its_test_keys(tmp_path, monkeypatch, label, subjects):
    file = tmp_path / PINNED_ROOT.relative_to("/")
    file.parent.mkdir(parents=True)
    file.write_text(f'{{"{label}": "root-1"}}')
    for is_physical in (False, True):
        monkeypatch.setattr(virtualization, "is_physical", lambda answer=is_physical: answer)
        assert public_keys.is_needed(tmp_path) is is_physical
    assert [problem.subject for problem in public_keys.collect(tmp_path)] == subjects
