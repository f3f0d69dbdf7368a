from __future__ import annotations

from pathlib import Path

import pytest

from services.etcd.ctl import completions
from services.etcd.ctl.command_table import COMMANDS
from services.lib.proc import run


@pytest.mark.parametrize("shell", completions.SCRIPTS)
def test_scripts_contain_every_command_and_flag(shell: str) -> None:
    script = completions.SCRIPTS[shell]("etcdctl", completions.etcdctl_tree())
    for command in COMMANDS:
        assert all(word in script for word in command.words)
        assert all(flag.name in script for flag in command.flags)


@pytest.mark.parametrize(
    ("line", "word"),
    [
        ("etcdctl le", "lease"),
        ("etcdctl lease gr", "grant"),
        ("etcdctl get --pref", "--prefix"),
        ("etcdctl get key --con", "--consistency="),
        ("etcdctl exec", "exec-watch"),
        ("etcdctl set key --swap-with-v", "--swap-with-value="),
        ("etcdctl --endpoints host le", "lease"),
        ("ETCDCTL_API=2 etcdctl --no-s", "--no-sync"),
        ("ETCDCTL_API=2 etcdctl watch key --for", "--forever"),
        ("ETCDCTL_API=2 etcdctl role gr", "grant"),
        ("etcdctl --write-out=js", "json"),
    ],
)
def test_bash_completes(tmp_path: Path, line: str, word: str) -> None:
    (tmp_path / "completion").write_text(completions.bash("etcdctl", completions.etcdctl_tree()))
    variable, _, rest = line.partition("etcdctl")
    words = ["etcdctl", *rest.split()]
    script = f"""
        {variable}
        compopt() {{ :; }}
        source {tmp_path}/completion
        COMP_WORDS=({" ".join(words)})
        COMP_CWORD={len(words) - 1}
        _etcdctl
        echo "${{COMPREPLY[@]}}"
    """
    assert run(["bash", "-c", script]).text.split() == [word]
