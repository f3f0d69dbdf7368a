"""The build step `os/kernel:kernel`, which compiles Debian's kernel source into a bzImage.

The input `config` holds the outputs of `os/kernel:config`. The outputs are:

    bzImage         the kernel
    config          the complete .config
    System.map      the symbol addresses, for decoding an oops
    kernel.json     the release, digests, size, and the value of every option
    inputs.json.xz  the source files that the build used, and all files of the source archive
"""

from __future__ import annotations

import hashlib
import json
import shutil
from collections.abc import Callable
from pathlib import Path

from services.lib.proc import ProgramFailed
from tools.kernel import config, inputs, source
from tools.kernel.build_progress import BuildProgress
from tools.kernel.errors import KernelError
from tools.sandbox import guest
from tools.sandbox.guest import Step, progress

EXPECTED_LINES = 3500
"""The approximate number of files that make lists in a build. Only used to show progress."""

CFLAGS = "-ftrack-macro-expansion=0 -fno-tree-vectorize"
"""Flags that cut compile time by a tenth. Macro expansion tracking only affects diagnostics,
and kernel code cannot use the vector registers anyway.
"""

_COMPILER_TESTS = Path("lib/test_fortify/Makefile")
"""Builds 24 compile-time tests that add nothing to the kernel. `build` empties this file."""

_IMAGE = Path("arch/x86/boot/bzImage")


def main(step: Step) -> None:
    """Build the kernel into `step.out`. Raises KernelError, DebError, ProgramError."""
    text = (step.inputs["config"] / "config").read_text()
    progress("unpack the kernel's source")
    tree = source.prepare(step.debs, step.build, step.epoch, step.jobs)
    archive = source.files(step.debs, step.build)
    build(tree, text, progress)
    release = tree.make("-s", "kernelrelease").strip()
    shutil.copyfile(tree.root / _IMAGE, step.out / "bzImage")
    shutil.copyfile(tree.root / "System.map", step.out / "System.map")
    (step.out / "config").write_text(text)
    (step.out / "kernel.json").write_text(describe(release, tree.root / _IMAGE, text))
    digest = hashlib.sha256((step.out / "bzImage").read_bytes()).hexdigest()
    (step.out / "inputs.json.xz").write_bytes(inputs.describe(tree.root, archive, release, digest))
    progress(f"Linux {release} is built")


def build(tree: source.Source, text: str, log: Callable[[str], None]) -> None:
    """Compile bzImage with the complete .config in `text`.

    Raises:
        KernelError: the .config is incomplete, or compiling or linking failed.
    """
    config_file = tree.root / ".config"
    config_file.write_text(text)
    tracker = BuildProgress(EXPECTED_LINES, log)
    try:
        tree.make("olddefconfig")
        if config_file.read_text() != text:
            raise KernelError(
                "the .config does not match this kernel source", "build os/kernel:config"
            )
        (tree.root / _COMPILER_TESTS).write_text("")
        tree.make("bzImage", f"KCFLAGS={CFLAGS}", on_line=tracker)
    except ProgramFailed as failure:
        raise KernelError(f"compiling failed: {source.first_error(failure.tail)}") from failure
    log(f"make built {tracker.done} files; time by directory:")
    for line in tracker.slowest_directories():
        log(line)


def describe(release: str, image: Path, text: str) -> str:
    """Return the contents of kernel.json."""
    content = image.read_bytes()
    values = config.parse(text)
    about = {
        "version": release,
        "sha256": hashlib.sha256(content).hexdigest(),
        "size": len(content),
        "config_sha256": hashlib.sha256(text.encode()).hexdigest(),
        "options": len(values),
        "symbols": values,
    }
    return json.dumps(about, indent=1, sort_keys=True) + "\n"


if __name__ == "__main__":
    guest.main(main)
