import json
import os
import socket
import subprocess
import sys

from services.cluster.flannel import handover
from services.cluster.flannel.state import try_lock

FLANNELD = """
import sys
from pathlib import Path
from services.cluster.flannel import handover, state
directory = Path(sys.argv[1])
again = ["/bin/sh", "-c", 'echo "again $FLANNEL_RESUMED"']
lock = state.try_lock(directory / "lock")
handover.wait(handover.connect(directory / "s"), {"options": 1}, lock, again)
"""


def test_a_shell_waits_until_fleetd_ends(tmp_path_factory):
    directory = tmp_path_factory.mktemp("h")
    assert handover.connect(directory / "s") is None
    with handover.bind(directory / "s", socket.SOCK_STREAM) as listener:
        listener.listen()
        listener.settimeout(60)
        assert (directory / "s").stat().st_mode & 0o777 == 0o600
        env = {**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)}
        argv = [sys.executable, "-c", FLANNELD, directory]
        with subprocess.Popen(argv, env=env, stdout=subprocess.PIPE, text=True) as flanneld:
            with listener.accept()[0] as connection:
                assert json.loads(connection.recv(100)) == {"options": 1}
                connection.sendall(b"a \\n $(message)\n")
                assert flanneld.stdout.readline() == "a \\n $(message)\n"
                assert "python" not in os.readlink(f"/proc/{flanneld.pid}/exe")
                assert try_lock(directory / "lock") is None
            assert flanneld.stdout.read() == "again 1\n"


def test_fleetd_knocks_whether_or_not_flanneld_listens(tmp_path_factory):
    path = tmp_path_factory.mktemp("h") / "s"
    handover.knock(path)
    with handover.bind(path, socket.SOCK_DGRAM) as knocks:
        handover.knock(path)
        assert knocks.recv(1)
