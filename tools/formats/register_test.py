"""Tests of the script that registers an AMI, against a mock of the `aws` command."""

from __future__ import annotations

import hashlib
import shlex
import signal
import subprocess
from pathlib import Path
from typing import Any

import pytest

from services.lib.proc import FIXED_ENV, run
from tests.harness.programs import programs
from tools.formats.diskless import ascii_only
from tools.formats.table import TemplateValues

TEMPLATE = Path(__file__).resolve().parents[2] / "os/image/formats/templates/register-ec2.sh"
BUSY = "An error occurred (RequestLimitExceeded) when calling it: Request limit exceeded."
UNKNOWN = "An error occurred (InvalidConversionTaskId.NotFound): The ID does not exist"
DENIED = "An error occurred (UnauthorizedOperation): You are not authorized"
BROKEN = "ClientError: Disk validation failed [Unsupported * format]"
DONE = "completed\tsnap-1\tNone"
ACTIVE = "active\tNone\tdownloading/converting"
DEFAULT_RESPONSES = {
    "cp": [""],
    "import-snapshot": ["import-snap-1"],
    "describe-import-snapshot-tasks": [ACTIVE, DONE],
    "register-image": ["ami-1"],
    "rm": [""],
    "cancel-import-task": [""],
    "delete-snapshot": [""],
    "sleep": [""],
}
MOCK = r"""#!/bin/sh
# Prints the next line of the file that is named after the subcommand. The last line repeats.
here=${0%/*} name=${0##*/}
{ printf %s "$name"; printf '\037%s' "$@"; echo; } >>"$here/calls"
for verb in "$@" "$name"; do [ ! -f "$here/plan/$verb" ] || break; done
IFS= read -r response <"$here/plan/$verb"
[ "$(wc -l <"$here/plan/$verb")" = 1 ] || sed -i 1d "$here/plan/$verb"
case $response in '^C'*) kill -INT 0; response=${response#^C} ;; esac
case $response in 'An error'*) printf '\n%s\n' "$response" >&2; exit 254 ;; esac
[ "$name" = sleep ] || printf '%s\n' "$response"
"""


class MockAws:
    """A directory of mock programs for the front of PATH, which record their calls."""

    def __init__(self, folder: Path, **plan: list[str]) -> None:
        self.folder = folder
        (folder / "plan").mkdir()
        responses = {
            **DEFAULT_RESPONSES,
            **{verb.replace("_", "-"): lines for verb, lines in plan.items()},
        }
        for verb, lines in responses.items():
            (folder / "plan" / verb).write_text("".join(f"{line}\n" for line in lines))
        for name in ("aws", "sleep"):
            (folder / name).write_text(MOCK)
            (folder / name).chmod(0o755)
        (folder / "disk.raw").write_bytes(b"disk")
        (folder / "zstd").symlink_to(programs("vm") / "zstd")
        run([folder / "zstd", "-q", folder / "disk.raw"])
        self.disk = folder / "disk.raw.zst"
        values = {
            "id": "acme",
            "version": "324.0.1",
            "flavored_version": "324.0.1",
            "script": "register.sh",
            "architecture": "x86_64",
            "boot_mode": "uefi",
            "description": 'L\'Atelier "x" $HOME \\ `id` 324.0.1',
            "compressed_sha256": hashlib.sha256(self.disk.read_bytes()).hexdigest(),
        }
        text = (
            TemplateValues(values).quoted(shlex.quote).render(TEMPLATE.read_text(), TEMPLATE.name)
        )
        (folder / "register.sh").write_text(text)
        (folder / "tmp").mkdir()

    def register(self, shell: str = "sh", bucket: str = "box") -> subprocess.CompletedProcess[str]:
        env = {**FIXED_ENV, "PATH": f"{self.folder}:{FIXED_ENV['PATH']}"}
        done = subprocess.run(
            [shell, self.folder / "register.sh", bucket, "eu-central-1", self.disk],
            env={**env, "TMPDIR": str(self.folder / "tmp")},
            capture_output=True,
            text=True,
            start_new_session=True,
        )
        assert list((self.folder / "tmp").iterdir()) == []
        return done

    def calls(self, verb: str) -> list[list[str]]:
        lines = (self.folder / "calls").read_text().split("\n")
        return [words for words in (line.split("\x1f") for line in lines) if verb in words]

    @property
    def delays(self) -> list[int]:
        return [int(words[1]) for words in self.calls("sleep")]


def option(words: list[str], name: str) -> str:
    return words[words.index(name) + 1]


@pytest.mark.parametrize("bucket", ["box", "s3://box/"])
def test_registers_image_and_cleans_up(tmp_path: Path, bucket: str) -> None:
    cloud = MockAws(tmp_path)
    done = cloud.register(bucket=bucket)
    assert (done.returncode, done.stdout) == (0, "ami-1\n")
    (call,) = cloud.calls("register-image")
    assert (option(call, "--boot-mode"), option(call, "--tpm-support")) == ("uefi", "v2.0")
    assert option(call, "--description") == 'L\'Atelier "x" $HOME \\ `id` 324.0.1'
    assert "SnapshotId=snap-1," in option(call, "--block-device-mappings")
    assert cloud.calls("cp")[0][-1] == cloud.calls("rm")[0][-1] == "s3://box/acme-324.0.1.raw"
    assert not cloud.calls("cancel-import-task") + cloud.calls("delete-snapshot")


@pytest.mark.parametrize(
    ("plan", "delays"),
    [
        pytest.param({"cp": [BUSY, ""]}, [2, 10], id="upload"),
        pytest.param({"import_snapshot": [BUSY, "import-snap-1"]}, [2, 10], id="import"),
        pytest.param(
            {"describe_import_snapshot_tasks": [UNKNOWN, BUSY, DENIED, "None", "", ACTIVE, DONE]},
            [2, 4, 8, 16, 32, 10],
            id="task not visible yet",
        ),
        pytest.param(
            {"describe_import_snapshot_tasks": [ACTIVE, BUSY, ACTIVE, BUSY, DONE]},
            [10, 2, 10, 2],
            id="intermittent throttling",
        ),
        pytest.param({"register_image": [UNKNOWN, BUSY, "ami-1"]}, [10, 2, 4], id="registration"),
        pytest.param({"rm": [BUSY, ""]}, [10, 2], id="clean-up"),
    ],
)
def test_retries_transient_errors_with_backoff(
    tmp_path: Path, plan: dict[str, Any], delays: list[int]
) -> None:
    cloud = MockAws(tmp_path, **plan)
    done = cloud.register()
    assert (done.returncode, done.stdout) == (0, "ami-1\n"), done.stderr
    assert cloud.delays == delays
    assert cloud.calls("rm")


@pytest.mark.parametrize(
    ("plan", "message", "cleaned"),
    [
        pytest.param({"cp": [DENIED]}, DENIED, [], id="upload refused"),
        pytest.param({"import_snapshot": [DENIED]}, DENIED, [], id="import refused"),
        pytest.param(
            {"describe_import_snapshot_tasks": [ACTIVE, f"deleted\tNone\t{BROKEN}"]},
            f"error: EC2 aborted the import: {BROKEN}\n",
            [],
            id="import failed",
        ),
        pytest.param(
            {"describe_import_snapshot_tasks": [UNKNOWN]},
            f"error: {UNKNOWN}\n",
            ["cancel-import-task"],
            id="task never appears",
        ),
        pytest.param(
            {"describe_import_snapshot_tasks": [BUSY], "cancel_import_task": [DENIED]},
            "import-snap-1 is still running and may incur charges; clean up with: "
            "aws ec2 cancel-import-task --import-task-id import-snap-1 --region eu-central-1",
            ["cancel-import-task"],
            id="import that cannot be cancelled",
        ),
        pytest.param(
            {"register_image": [DENIED]},
            f"error: cannot register the image: {DENIED}\n",
            ["delete-snapshot"],
            id="registration refused",
        ),
        pytest.param(
            {"register_image": [DENIED], "rm": [DENIED]},
            "clean up with: aws s3 rm s3://box/acme-324.0.1.raw --region eu-central-1",
            ["delete-snapshot"],
            id="disk that cannot be removed",
        ),
    ],
)
def test_failure_prints_reason_and_cleans_up(
    tmp_path: Path, plan: dict[str, Any], message: str, cleaned: list[str]
) -> None:
    cloud = MockAws(tmp_path, **plan)
    done = cloud.register()
    assert (done.returncode, done.stdout) == (1, "")
    assert message in done.stderr
    assert cloud.calls("rm")
    undone = [verb for verb in ("cancel-import-task", "delete-snapshot") if cloud.calls(verb)]
    assert undone == cleaned


def test_gives_up_after_ten_failed_requests(tmp_path: Path) -> None:
    cloud = MockAws(tmp_path, describe_import_snapshot_tasks=[UNKNOWN])
    cloud.register()
    assert len(cloud.calls("describe-import-snapshot-tasks")) == 10
    assert cloud.delays == [2, 4, 8, 16, 32, 60, 60, 60, 60]


@pytest.mark.parametrize("shell", ["dash", "bash"])
@pytest.mark.parametrize(
    ("plan", "cancelled"),
    [
        pytest.param({"cp": ["^C"]}, False, id="during the upload"),
        pytest.param({"import_snapshot": ["^Cimport-snap-1"]}, True, id="as the import begins"),
        pytest.param({"sleep": ["^C"]}, True, id="during the import"),
    ],
)
def test_ctrl_c_cleans_up(
    tmp_path: Path, shell: str, plan: dict[str, Any], cancelled: bool
) -> None:
    cloud = MockAws(tmp_path, **plan)
    done = cloud.register(shell)
    assert (done.returncode, done.stdout) == (128 + signal.SIGINT, "")
    assert cloud.calls("rm")
    assert bool(cloud.calls("cancel-import-task")) == cancelled


def test_rejects_invalid_bucket_and_wrong_disk(tmp_path: Path) -> None:
    cloud = MockAws(tmp_path)
    assert "error: a/b is not a bucket name\n" in cloud.register(bucket="a/b").stderr
    cloud.disk.write_bytes(b"other")
    assert "is not the disk image of 324.0.1" in cloud.register().stderr
    assert not (tmp_path / "calls").exists()


@pytest.mark.parametrize(
    ("name", "description"),
    [
        ("Für L'Änne & <B>", "Fur L'Anne & <B>"),
        ("Größe Łódź Smørrebrød", "Grosse Lodz Smorrebrod"),
        ("日本 Linux", "Linux"),
        ("日本 (😀)", ""),
    ],
)
def test_descriptions_are_ascii(name: str, description: str) -> None:
    assert ascii_only(name) == description
