"""Samples with recorded outputs: a tarball with one top folder, which contains `expected/`."""

import json
from collections.abc import Callable, Collection
from pathlib import Path

from services.lib.proc import run
from tests.harness.scenario import expect_equal


def unpack(archive: Path, work: Path) -> Path:
    """Unpack a sample into `work`, and return its top folder."""
    run(["tar", "--no-same-owner", "-xf", archive, "-C", work])
    return work / archive.name.removesuffix(".tar.xz")


def commands(expected: Path) -> dict[Path, str]:
    """Return each recorded file of a directory with the command that printed it."""
    lines = (expected / "commands.txt").read_text().splitlines()
    return {expected / name: command for name, _, command in (x.partition(": ") for x in lines)}


def expect_output(file: Path, output: str, ignored: Collection[str] = ()) -> None:
    """Compare a command's output with the recorded one. JSON may have gained fields.

    Args:
        ignored: the names of the JSON fields that depend on the time or the host.
    """
    if file.suffix != ".json":
        expect_equal(output, file.read_text(), file.name)
        return
    recorded = json.loads(file.read_bytes())
    actual = limited_to(json.loads(output), recorded, ignored)
    expect_equal(actual, limited_to(recorded, recorded, ignored), file.name)


def expect_outputs(
    recorded: dict[Path, str], output: Callable[[str], str], ignored: Collection[str] = ()
) -> str:
    """Run each command with `output`, compare what it prints, and return a summary."""
    for file, command in recorded.items():
        expect_output(file, output(command), ignored)
    return f"{len(recorded)} outputs"


def limited_to(value: object, model: object, ignored: Collection[str]) -> object:
    """Return a JSON value without the ignored fields, and without those that `model` lacks."""
    if isinstance(value, dict) and isinstance(model, dict):
        keys = (key for key in model if key in value and key not in ignored)
        return {key: limited_to(value[key], model[key], ignored) for key in keys}
    if isinstance(value, list) and isinstance(model, list) and len(value) == len(model):
        return [limited_to(one, other, ignored) for one, other in zip(value, model, strict=True)]
    return value
