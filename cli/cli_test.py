import os
import socket
import threading
from pathlib import Path

import pytest
from click.exceptions import Exit
from click.testing import CliRunner
from rich.console import Console

from cli.app import strake
from cli.command_table import COMMANDS
from cli.commands.system import boot
from cli.progress.builds import Durations, Progress, StepRow, target_address
from tools.buildsystem.pants import BuildError, LogFollower, StepLine, package, parse_build_error
from tools.vm import Options
from tools.vm.errors import VmError, VmTimeout
from tools.vm.programs import Programs
from tools.vm.state import VmState, claim, publish


def test_help_names_every_command_without_importing_them() -> None:
    result = CliRunner().invoke(strake, ["--help"])
    assert result.exit_code == 0
    for name, entry in COMMANDS.items():
        assert f"{name} " in result.output and entry.summary.split()[0] in result.output


@pytest.mark.parametrize("name", COMMANDS)
def test_every_command_has_a_help_text(name: str) -> None:
    result = CliRunner().invoke(strake, [name, "--help"])
    assert result.exit_code == 0, result.output
    assert len(result.output.splitlines()) > 5


@pytest.mark.parametrize(
    ("words", "memory", "outside"),
    [
        ((), 1024, True),
        (("--check",), 512, False),
        (("--check", "--memory", "96"), 96, False),
        (("--netdev", "user,id=net0,restrict=on"), 1024, False),
    ],
    ids=["interactive", "check", "explicit memory", "explicit network"],
)
def test_boot_sets_memory_and_network_access(
    monkeypatch: pytest.MonkeyPatch,
    tmp_path: Path,
    words: tuple[str, ...],
    memory: int,
    outside: bool,
) -> None:
    started: list[Options] = []

    def start(_: object, options: Options, *rest: object, **more: object) -> None:
        started.append(options)
        raise Exit(0)

    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setattr(boot, "vm_programs", lambda *_: Programs(tmp_path))
    for name in ("boot_check", "_run_interactive"):
        monkeypatch.setattr(boot, name, start)
    result = CliRunner().invoke(strake, ["boot", "--image", str(tmp_path), *words])
    assert result.exit_code == 0, result.output
    assert [(each.memory, each.outbound) for each in started] == [(memory, outside)]


def test_a_name_in_use_fails_before_the_build(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    monkeypatch.setattr(boot, "build_disk", None)
    with claim(tmp_path / "strake" / "vm", "mine"):
        result = CliRunner().invoke(strake, ["boot", "--name", "mine"])
    assert isinstance(result.exception, VmError)
    assert result.exception.message == "a machine named mine is already running"


def test_ssh_waits_for_a_booting_machine(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    """The forwarded port accepts connections at once, but never sends an SSH banner."""
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    monkeypatch.setattr(boot, "vm_programs", lambda *_: None)
    monkeypatch.setattr("cli.machines._SSH_TIMEOUT_S", 0)
    vms = tmp_path / "strake" / "vm"
    with socket.create_server(("127.0.0.1", 0)) as server, claim(vms, "mine") as directory:
        server.settimeout(60)
        port = server.getsockname()[1]
        publish(directory, VmState("mine", os.getpid(), port, "key", "tcg", "the.log"))

        def hang_up() -> None:
            for _ in range(2):
                server.accept()[0].close()

        guest = threading.Thread(target=hang_up)
        guest.start()
        result = CliRunner().invoke(strake, ["ssh", "--name", "mine", "true"])
        guest.join()
    assert "waiting for the ssh server of machine mine" in result.output
    assert isinstance(result.exception, VmTimeout)
    assert result.exception.message == "the ssh server of machine mine did not respond within 0 s"
    assert result.exception.hint == "see the console log in the.log"


def test_a_target_without_artifacts_is_an_error(tmp_path: Path) -> None:
    pants = tmp_path / "pants"
    output = "echo '[INFO] Wrote dist/os.x/ours'"
    for body in (output, "echo '[WARN] No applicable files or targets matched.'"):
        pants.write_text(f"#!/bin/sh\n{body}\n")
        pants.chmod(0o755)
        if body == output:
            built = package("os/x:ours", tmp_path, tmp_path, lambda _: None)
            assert built.artifacts == (tmp_path / "dist/os.x/ours",)
            continue
        with pytest.raises(BuildError) as failed:
            package("os/x:packages", tmp_path, tmp_path, lambda _: None)
        assert failed.value.message.startswith("os/x:packages: this target has no artifacts")


def test_boot_json_requires_check() -> None:
    result = CliRunner().invoke(strake, ["boot", "--json"])
    assert result.exit_code == 2
    assert "--check" in result.output


def test_an_unknown_command_is_a_usage_error() -> None:
    result = CliRunner().invoke(strake, ["frobnicate"])
    assert result.exit_code == 2
    assert "No such command 'frobnicate'" in result.output


@pytest.mark.parametrize(
    ("output", "message", "hint"),
    [
        pytest.param(
            "Engine traceback:\n\nStepFailed: error: os/x:y: it is broken\nhint: fix it\n",
            "os/x:y: it is broken",
            "fix it",
            id="as Pants prints it",
        ),
        pytest.param(
            "12:00 [INFO] x\nstderr:\nerror: os/kernel:kernel: no such symbol X\nhint: remove it\n",
            "os/kernel:kernel: no such symbol X",
            "remove it",
            id="error-of-a-step",
        ),
        pytest.param(
            "StepFailed: error: os/x:y: 2 problems:\n  a\n  b\nhint: fix them\n\n  in `package`\n",
            "os/x:y: 2 problems:\n  a\n  b",
            "fix them",
            id="multi-line error",
        ),
        pytest.param(
            "error: broken\n\n  in `package` goal\n", "broken", "", id="later lines are ignored"
        ),
        pytest.param("error: first\nhint: a\nerror: last\n", "last", "", id="last-error-wins"),
        pytest.param(
            "[ERROR] 1 Exception:\nException: boom\n\nUse --print-stacktrace for more\n",
            "t could not be built: Exception: boom",
            "see the full output: ./pants package t",
            id="error-of-pants",
        ),
        pytest.param(
            "ResolveError: The file or directory 'os/no' does not exist on disk in the workspace, "
            "so the address 'os/no:x' from CLI arguments cannot be resolved.\n",
            "there is no target os/no:x",
            "list the buildable targets: ./pants --filter-target-type=strake_step list ::",
            id="no directory",
        ),
        pytest.param(
            "ResolveError: The address os/image:strak from CLI arguments does not exist.\n\nThe "
            "target name ':strak' is not defined. Did you mean one of these?\n\n"
            "  * :docker\n  * :strake\n",
            "there is no target os/image:strak",
            "did you mean os/image:strake?",
            id="no target",
        ),
        pytest.param(
            "ProcessExecutionFailure: Process 'Fetch' failed with exit code 1.\n"
            "WARNING: Retrying after connection broken by 'SSLError(1, '[SSL] certificate verify "
            "failed: self-signed certificate (_ssl.c:992)')': /simple/pip/\n"
            "ERROR: No matching distribution found for pip==23.1.2\n",
            "the Python package pip==23.1.2 could not be fetched: "
            "certificate verify failed: self-signed certificate",
            "set your index and its certificate in pip.conf, or PIP_INDEX_URL and PIP_CERT",
            id="an index that is not trusted",
        ),
        pytest.param(
            "",
            "t could not be built: no reason given",
            "see the full output: ./pants package t",
            id="no output",
        ),
    ],
)
def test_explain(output: str, message: str, hint: str) -> None:
    error = parse_build_error("t", output)
    assert (error.message, error.hint) == (message, hint)


def test_the_follower_reports_only_new_complete_lines(tmp_path: Path) -> None:
    old = tmp_path / "old-step.log"
    old.write_text("1.0 stale\n")
    seen: list[StepLine] = []
    follower = LogFollower(tmp_path, seen.append)
    follower.start_step("old:step")
    follower.start_step("new:step")
    with old.open("a") as file:
        file.write("2.0 fresh\n2.1 half")
    (tmp_path / "new-step.log").write_text("3.0 a b\n")
    follower._poll()
    assert seen == [StepLine("new-step", "a b"), StepLine("old-step", "fresh")]
    with old.open("a") as file:
        file.write(" line\n")
    follower._poll()
    assert seen[2:] == [StepLine("old-step", "half line")]


def test_steps_of_another_build_are_not_reported(tmp_path: Path) -> None:
    seen: list[StepLine] = []
    follower = LogFollower(tmp_path, seen.append)
    (tmp_path / "os.x-theirs.log").write_text("1.0 theirs\n")
    (tmp_path / "os.x-ours.log").write_text("1.0 ours\n")
    follower.start_step("os/x:ours")
    follower._poll()
    assert seen == [StepLine("os.x-ours", "ours")]
    follower.start_step("os/x:theirs")
    follower._poll()
    assert seen[1:] == [StepLine("os.x-theirs", "theirs")]


def test_another_build_of_a_finished_step_is_not_reported(tmp_path: Path) -> None:
    seen: list[StepLine] = []
    follower = LogFollower(tmp_path, seen.append)
    follower.start_step("a:step")
    (tmp_path / "a-step.log").write_text("1.0 ours\n")
    follower.end_step("a:step")
    follower._poll()
    (tmp_path / "a-step.log").write_text("2.0 the first of theirs\n")
    follower._poll()
    assert seen == [StepLine("a-step", "ours")]


def test_a_truncated_log_is_read_from_the_beginning(tmp_path: Path) -> None:
    log = tmp_path / "a-step.log"
    log.write_text("1.0 a long line of the last run\n")
    seen: list[StepLine] = []
    follower = LogFollower(tmp_path, seen.append)
    follower.start_step("a:step")
    log.write_text("2.0 again\n")
    follower._poll()
    assert seen == [StepLine("a-step", "again")]


def test_a_row_stops_its_clock_when_the_step_finishes() -> None:
    row = StepRow("s", 10.0)
    row.update("working", 11.0)
    assert (row.finished_at, row.seconds(15.0)) == (None, 5.0)
    row.update("done in 3.0 s", 13.0)
    assert row.seconds(99.0) == 3.0


def test_durations_persist_and_a_corrupt_file_is_ignored(tmp_path: Path) -> None:
    path = tmp_path / "d/durations.json"
    Durations(path).record("kernel", 600.04)
    assert Durations(path).remaining("kernel", 100.0) == pytest.approx(500.0)
    assert Durations(path).remaining("kernel", 700.0) is None
    assert Durations(path).remaining("other", 1.0) is None
    path.write_text("[1")
    assert Durations(path).remaining("kernel", 1.0) is None


def test_progress_without_a_terminal_prints_lines(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    with Progress(Durations(tmp_path / "d.json"), Console(force_terminal=False)) as progress:
        progress.report(StepLine("os.kernel-kernel", "compile"))
        progress.report(StepLine("os.kernel-kernel", "done in 1.0 s"))
    assert "os/kernel:kernel: compile" in capsys.readouterr().err
    assert progress.steps_run == 1


def test_a_named_run_estimates_its_step_count(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    plain = Console(force_terminal=False)
    output, targets = [], ("os/x:two", "os/x:cached")
    for _ in range(2):
        with Progress(Durations(tmp_path / "d.json"), plain, "cut", targets) as progress:
            for step in ("os.x-one", "os.x-two"):
                progress.report(StepLine(step, "done in 1.0 s"))
        lines = capsys.readouterr().err.splitlines()
        output.append([line.partition(", ")[0] for line in lines if "steps done" in line])
    assert [line.split(maxsplit=1)[1] for line in output[0]] == [
        "steps done: 1 of about 3",
        "steps done: 2 of about 3",
    ]
    assert [line.split(maxsplit=1)[1] for line in output[1]] == [
        "steps done: 1 of about 2",
        "steps done: 2 of about 2",
    ]


def test_a_terminal_gets_a_table(tmp_path: Path) -> None:
    console = Console(force_terminal=True, width=100, record=True, file=(tmp_path / "o").open("w"))
    with Progress(Durations(tmp_path / "d.json"), console) as progress:
        progress.report(StepLine("os.kernel-kernel", "CC init/main.o"))
        console.print(progress._table())
    assert "os/kernel:kernel" in console.export_text()


@pytest.mark.parametrize(
    ("step", "address"),
    [("os.image-strake", "os/image:strake"), ("plain", "plain")],
    ids=["address", "other"],
)
def test_target_address(step: str, address: str) -> None:
    assert target_address(step) == address
