from pathlib import Path

import pytest

from tools.install import results, step


@pytest.mark.costly
def test_an_installation_is_made_once_for_the_same_inputs(tmp_path):
    (inputs := tmp_path / "inputs").mkdir()
    made = []

    def find(text):
        (inputs / "answers").write_text(text)
        key = results.key("facts", [inputs], Path(step.__file__))
        return results.find_or_make(tmp_path, key, lambda _, out: made.append(text))

    assert find("one") == find("one") != find("two")
    assert made == ["one", "two"]
