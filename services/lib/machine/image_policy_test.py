import json

import pytest

from services.lib.errors import StrakeError
from services.lib.machine import image_policy


def write(root, name, text):
    (root / name).parent.mkdir(parents=True, exist_ok=True)
    (root / name).write_text(text)


@pytest.mark.parametrize(
    "text",
    ["{", "[]", "{}", '{"default": {}}', '{"default": [{}]}', '{"default": [], "default": []}'],
)
def test_an_invalid_policy_is_named(tmp_path, text):
    write(tmp_path, image_policy.PATH, text)
    with pytest.raises(StrakeError, match=r"policy\.json is not"):
        image_policy.read(tmp_path)


def test_the_warning_needs_both_a_policy_and_docker_engine(tmp_path):
    policy = {"default": [image_policy.ACCEPT]}
    marker = "run/strake/extensions/enabled/docker"
    write(tmp_path, marker, "")
    write(tmp_path, image_policy.PATH, f"\ufeff{json.dumps(policy)}\r\n")
    assert image_policy.engine_warnings(tmp_path) == []
    policy["transports"] = {"docker": {"example.org": [image_policy.REJECT]}}
    write(tmp_path, image_policy.PATH, json.dumps(policy))
    assert "Docker Engine ignores" in image_policy.engine_warnings(tmp_path)[0]
    (tmp_path / marker).unlink()
    assert image_policy.engine_warnings(tmp_path) == []
