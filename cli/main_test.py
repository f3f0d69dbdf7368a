"""Tests of `./strake` as a process: signals, usage errors, completion and standard streams."""

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

_PROGRAM = """
import signal, sys, click, cli.__main__ as entry
from services.lib.proc import run

# The test runner may ignore SIGHUP.
signal.signal(signal.SIGHUP, signal.SIG_DFL)

@click.command()
def waits():
    run(["/bin/sh", "-c", "echo $$; exec sleep 60"], on_line=lambda line: print(line, flush=True))

entry.strake = waits
sys.argv = ["strake"]
sys.exit(entry.main())
"""


@pytest.mark.parametrize(
    ("how", "expected"),
    [
        (signal.SIGTERM, "terminated by SIGTERM; run the same command again to resume"),
        (signal.SIGHUP, "terminated by SIGHUP; run the same command again to resume"),
        (signal.SIGINT, "interrupted; run the same command again to resume"),
    ],
    ids=["SIGTERM", "SIGHUP", "SIGINT"],
)
def test_a_signal_stops_child_processes(how: signal.Signals, expected: str) -> None:
    with subprocess.Popen(
        [sys.executable, "-c", _PROGRAM],
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
        env={**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)},
    ) as process:
        assert process.stdout is not None
        started = int(process.stdout.readline())
        process.send_signal(how)
        error = process.communicate(timeout=60)[1]
    assert (process.returncode, error.strip()) == (128 + how, expected)
    assert not Path(f"/proc/{started}").exists()


def _strake(*words: str) -> subprocess.CompletedProcess[str]:
    env = {**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)}
    argv = (sys.executable, "-m", "cli", *words)
    return subprocess.run(argv, env=env, capture_output=True, text=True, timeout=60)


@pytest.mark.costly
@pytest.mark.parametrize(
    ("words", "expected"),
    [
        (
            ("bulid",),
            "error: no such command 'bulid'. Did you mean 'build'?\nhint: ./strake --help",
        ),
        (("promote",), "error: missing argument 'VERSION'\nhint: ./strake promote --help"),
        (
            ("keys", "shwo"),
            "error: no such command 'shwo'. Did you mean 'show'?\nhint: ./strake keys --help",
        ),
        (
            ("status",),
            "error: no such command 'status'. On a machine, run 'strakectl status'\n"
            "hint: ./strake --help",
        ),
    ],
    ids=["command", "argument", "in a group", "of a machine"],
)
def test_usage_errors_have_the_standard_format(words: tuple[str, ...], expected: str) -> None:
    done = _strake(*words)
    assert (done.returncode, done.stdout, done.stderr.strip()) == (2, "", expected)


def test_help_and_hints_name_the_command_that_was_typed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("STRAKE_COMMAND", "strake")
    output = _strake("keys", "init", "--help").stdout + _strake("keys", "shwo").stderr
    assert "strake keys init" in output and "hint: strake keys --help" in output
    assert "./strake" not in output


def test_fleetctl_answers_when_ssh_calls_back(tmp_path: Path) -> None:
    # PID 0 has no /proc entry, so fleetctl reads the answer from its own standard input.
    env = {**os.environ, "PYTHONPATH": os.pathsep.join(sys.path), "FLEETCTL_ASKED": "0"}
    prompt = "Continue connecting (yes/no)? "
    installed = "import sys; from cli import installed; sys.exit(installed.main())"
    for entry_point in (["-m", "cli"], ["-c", installed]):
        argv = [sys.executable, *entry_point, prompt]
        done = subprocess.run(
            argv, env=env, input="y\n", capture_output=True, text=True, timeout=60
        )
        assert (done.returncode, done.stdout, done.stderr) == (0, "yes\n", prompt)


@pytest.mark.costly
def test_the_shell_completes_commands(tmp_path: Path) -> None:
    command = tmp_path / "strake"
    command.write_text(f'#!/bin/sh\nexec "{sys.executable}" -m cli "$@"\n')
    command.chmod(0o755)
    asked = "COMP_WORDS=(./strake keys s) COMP_CWORD=2; _strake_completion ./strake"
    script = f'{_strake("completion", "bash").stdout}\n{asked}; echo "${{COMPREPLY[@]}}"'
    done = subprocess.run(
        ("bash", "--norc", "-c", script),
        cwd=tmp_path,
        env={**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)},
        capture_output=True,
        text=True,
        timeout=60,
    )
    assert done.stdout.split() == ["show", "sign"], done.stderr


_STREAMS = """
import os, sys, click, cli.__main__ as entry

@click.command()
def opens():
    with open(os.devnull) as file:
        assert file.fileno() > 2
    sys.exit(0 if all(os.path.exists(f"/proc/self/fd/{n}") for n in range(3)) else 9)

entry.strake = opens
sys.argv = ["strake"]
sys.exit(entry.main())
"""


@pytest.mark.parametrize("closed", ["<&-", ">&-", "2>&-", "<&- >&- 2>&-"])
def test_closed_streams_are_opened(closed: str) -> None:
    words = ("sh", "-c", f'exec "$0" -c "$1" {closed}', sys.executable, _STREAMS)
    env = {**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)}
    assert subprocess.run(words, env=env, timeout=60).returncode == 0
