import socket

import pytest

from tools.vm import tpm
from tools.vm.programs import Programs


class Sleeper(Programs):
    def argv(self, name, *arguments):
        return ("/bin/sleep", "30" if name == "swtpm" else "0")


@pytest.mark.parametrize("keep", [False, True])
def test_the_tpm_is_new_unless_it_is_kept(tmp_path, keep):
    directory = tmp_path / ("long" * 40)
    secret = directory / tpm.STATE / "secret"
    secret.parent.mkdir(parents=True)
    secret.touch()
    with tpm.emulated(Sleeper(tmp_path), directory, keep=keep) as path:
        with socket.socket(socket.AF_UNIX) as client:
            client.connect(str(path))
        assert secret.exists() == keep
    assert not path.exists()
