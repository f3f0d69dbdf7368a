import subprocess

import pytest

from services.cluster.setup import env_file
from services.lib.errors import StrakeError


@pytest.mark.parametrize("discovery", ["", "http://192.0.2.9/token"])
def test_a_new_list_of_members_replaces_the_old_one_and_keeps_own_lines(tmp_path, discovery):
    path = tmp_path / "env"
    text = env_file.render("prod", tmp_path, "f" * 64, ["192.0.2.1"], discovery)
    path.write_text(f"{text}export OWN=kept\n")
    env_file.set_members(path, ["192.0.2.7", "2001:db8::1"])
    assert "192.0.2.9" not in path.read_text()
    script = '. ./env; echo "$OWN $ETCDCTL_ENDPOINTS"'
    shown = subprocess.check_output(["sh", "-c", script], cwd=tmp_path, text=True)
    assert shown == "kept https://192.0.2.7:2379,https://[2001:db8::1]:2379\n"


@pytest.mark.parametrize("comment", ["# Reworded by its owner.\n", ""])
def test_discovery_is_replaced_whatever_its_comment_says(tmp_path, comment):
    path = tmp_path / "env"
    lines = env_file.render("prod", tmp_path, "f" * 64, (), "http://192.0.2.9/t").splitlines(True)
    path.write_text("".join(comment if "are saved in" in line else line for line in lines))
    env_file.set_members(path, ["192.0.2.7"])
    assert path.read_text() == env_file.render("prod", tmp_path, "f" * 64, ["192.0.2.7"])


def test_a_file_without_members_is_left_alone(tmp_path):
    path = tmp_path / "env"
    path.write_text("export OWN=kept\n")
    with pytest.raises(StrakeError, match="has no list of members"):
        env_file.set_members(path, ["192.0.2.7"])
    assert path.read_text() == "export OWN=kept\n"
