import subprocess

from tests.harness.mocks.git_server import GitServer, commit_script
from tests.harness.servers import in_thread


def test_git_clones_the_newest_commit_only_with_the_password(tmp_path):
    for text in ("one", "it's two"):
        script = commit_script(f"{tmp_path}/served/app.git", {"a/file": text})
        subprocess.run(script, shell=True, check=True)

    def clone(url):
        argv = ["git", "clone", "-q", "--depth=1", url, tmp_path / "copy"]
        environment = {"PATH": "/usr/bin:/bin", "GIT_TERMINAL_PROMPT": "0"}
        return subprocess.run(argv, env=environment, capture_output=True, check=False).returncode

    with GitServer(tmp_path / "served", ("127.0.0.1", 0), "me:secret") as server, in_thread(server):
        address = f"127.0.0.1:{server.server_port}"
        assert clone(f"http://{address}/app.git") != 0
        assert clone(f"http://me:secret@{address}/other.git") != 0
        assert clone(f"http://me:secret@{address}/app.git") == 0
    assert (tmp_path / "copy/a/file").read_text() == "it's two"
