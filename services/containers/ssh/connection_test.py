import os
import subprocess

from services.containers.ssh import connection


def test_waiting_ends_with_the_program_or_when_the_client_leaves():
    client, output = os.pipe()
    assert connection.wait(subprocess.Popen(["sh", "-c", "exit 7"]), output) == 7
    os.close(client)
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as process:
        assert (connection.wait(process, output), process.poll()) == (129, None)
    os.close(output)
