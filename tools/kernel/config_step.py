"""The build step `os/kernel:config`, which generates and verifies the kernel's .config.

It is separate from the compile step, so that the kernel is recompiled only if this step's outputs
change, and not after every edit to its inputs or code.

The inputs are the directory `fragments`, `hardening.toml`, and the directories listed in the
parameter `layers`. Each layer has fragments that can override earlier layers, and optionally a
`hardening.toml` with more deviations. The outputs are:

    config        the complete .config
    symbols.json  the value, reason and source location of every requested symbol
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping
from pathlib import Path

from services.lib.text import textfile
from tools.kernel import config, fragment, hardening, merge, source
from tools.kernel.configure import configure
from tools.kernel.errors import KernelError
from tools.kernel.fragment import Setting
from tools.sandbox import guest
from tools.sandbox.guest import Step, progress

HARDENING = "hardening.toml"


def main(step: Step) -> None:
    """Write the configuration into `step.out`. Raises KernelError, DebError, ProgramError."""
    layers = [step.inputs[name] for name in ("fragments", *step.params.get("layers", ()))]
    requested = merge.merge([fragment.load_directory(layer) for layer in layers])
    tables = _tables([step.inputs[HARDENING], *(layer / HARDENING for layer in layers)])
    progress("unpack the kernel's configuration files")
    tree = source.prepare(step.debs, step.build, step.epoch, step.jobs, source.CONFIG_ONLY)
    progress(f"configure: {len(requested)} symbols requested")
    text = configure(tree, requested)
    _check(tables, config.parse(text))
    (step.out / "config").write_text(text)
    (step.out / "symbols.json").write_text(_symbols(requested))
    progress(f"{len(config.parse(text))} options, all requested symbols took effect")


def _tables(paths: Iterable[Path]) -> hardening.Hardening:
    present = [path for path in paths if path.exists()]
    return hardening.combine(hardening.parse(textfile.read(path), path.name) for path in present)


def _check(table: hardening.Hardening, values: Mapping[str, str]) -> None:
    found = list(hardening.problems(table, values))
    if found:
        raise KernelError("\nerror: ".join(found), f"give the reason in {HARDENING}")


def _symbols(requested: Mapping[str, Setting]) -> str:
    entries = {
        symbol: {"value": setting.value, "reason": setting.reason, "place": setting.location}
        for symbol, setting in requested.items()
    }
    return json.dumps(entries, indent=1, sort_keys=True) + "\n"


if __name__ == "__main__":
    guest.main(main)
