"""Create and build the brand Acme, then check that it boots and has no traces of the base brand.

The steps run as they do under Pants, on the outputs that all brands share. If Pants does not build
those as a dependency, they come from `STRAKE_BRAND_DIR`, or else from `dist`.
"""

import json
import os
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import pytest

from release.branding.brand import allow_internal_names, create, find_traces
from tools.brand import Brand
from tools.debian import lock
from tools.sandbox.step import StepSpec, run_step
from tools.vm import Programs
from tools.vm.check import Limits, boot_check
from tools.vm.launch import Options
from tools.workspace import store_dir

pytestmark = pytest.mark.time_limit(1500)

ROOT = Path(__file__).resolve().parents[2]
LOCK = ROOT / "os/packages/packages.lock"
IMAGE = ROOT / "os/image"
ROOTFS = ROOT / "os/rootfs"
VERSION = ROOT / "release/version.toml"
SHARED_STEPS = {
    "base": "os/image",
    "bios": "os/image",
    "compiled": "os/rootfs",
    "kernel": "os/kernel",
    "payload": "os/rootfs",
}
UNIT = """\
[Unit]
Description=Acme agent

[Service]
ExecStart=/usr/bin/sleep infinity

[Install]
WantedBy=multi-user.target
"""


def shared(name: str) -> Path:
    """Return the output directory of a step that all brands share."""
    override = os.environ.get("STRAKE_BRAND_DIR")
    folder = SHARED_STEPS[name].replace("/", ".")
    candidates = [Path(override)] if override else []
    for directory in (*candidates, Path(folder), Path("dist") / folder):
        if (directory / name).is_dir():
            return (directory / name).absolute()
    pytest.fail(f"no {name}: ./strake build {SHARED_STEPS[name]}:{name}")


class Steps:
    """A runner for a brand's build steps. Each step writes to a directory named after the step."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        packages = lock.load(LOCK)
        self._epoch = packages.epoch
        self._tools = directory / "mkimage.json"
        self._tools.write_text(lock.dump_packages(packages.subset("mkimage")))
        self._shim = directory / "shim.json"
        self._shim.write_text(lock.dump_packages(packages.subset("shim")))

    def run(self, name: str, program: str, inputs: Mapping[str, Path]) -> Path:
        out = self._directory / name
        spec: dict[str, Any] = {
            "name": f"os/brands/acme:{name}",
            "program": program,
            "packages": {
                "tools": str(self._tools),
                "debs": [str(self._shim)] if name == "uki" else [],
            },
            "inputs": {key: str(path) for key, path in inputs.items()},
            "params": {},
            "epoch": self._epoch,
            "out": str(out),
        }
        run_step(StepSpec.parse(json.dumps(spec)), store_dir(), lambda _: None)
        return out


@pytest.fixture(scope="module")
def brand(tmp_path_factory: pytest.TempPathFactory) -> Brand:
    root = tmp_path_factory.mktemp("tree")
    (root / "os/brands").mkdir(parents=True)
    new_brand = create(root, "acme", "Acme Box")
    units = new_brand.directory / "overlay/usr/lib/systemd/system"
    units.mkdir()
    (units / "acme-agent.service").write_text(UNIT)
    preset = new_brand.directory / "overlay/usr/lib/systemd/system-preset/05-acme.preset"
    preset.write_text("enable acme-agent.service\n")
    return new_brand


@pytest.fixture(scope="module")
def built(brand: Brand, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Build the brand, and return the directory that holds `tree`, `slot`, `uki` and `image`."""
    directory = tmp_path_factory.mktemp("built")
    steps = Steps(directory)
    common = {"brand": brand.directory, "version": VERSION}
    layout = {"layout.toml": IMAGE / "layout.toml"}
    esp = {name: IMAGE / name for name in ("loader.conf", "startup.nsh")}
    kernel = shared("kernel")
    data = {name: ROOTFS / name for name in ("overlay", "tree.toml", "setuid.toml")}
    data["policy"] = ROOTFS.parent / "selinux/policy"
    data |= {name: shared(name) for name in ("payload", "compiled")}
    tree = {"base": shared("base")}
    tree["tree-layer"] = steps.run("layer", "tools.image.tree_step", {**tree, **common, **data})
    steps.run("tree", "tools.image.root_step", tree)
    slot = steps.run("slot", "tools.image.slot_step", {**tree, **layout})
    uki = steps.run(
        "uki",
        "tools.image.uki_step",
        {"slot": slot, "kernel": kernel, **common, "cmdline.toml": IMAGE / "cmdline.toml"},
    )
    inputs = {"slot": slot, "uki": uki, "kernel": kernel, "bios": shared("bios"), **layout}
    steps.run("image", "tools.image.disk_step", {**inputs, **esp})
    return directory


def test_no_trace_of_the_base_remains(brand: Brand, built: Path) -> None:
    image = built / "image"
    artifacts = set(image.iterdir()) - {image / "root.slot"}
    clean = allow_internal_names(brand.clean, ROOT)
    found = find_traces(clean, built / "tree/root.tar", artifacts)
    assert [str(trace) for trace in found.traces] == []


@pytest.mark.usefixtures("consoles")  # Enables the retry that all VM tests get.
def test_it_boots_as_acme(built: Path, programs: Programs, tmp_path: Path) -> None:
    options = Options(name="acme", accel=os.environ.get("STRAKE_ACCEL", "auto"))
    report = boot_check(built / "image", options, programs, limits=Limits(settle=0), base=tmp_path)
    assert not report.problems, "\n".join(report.problems)
    assert report.ok
    console = Path(report.log).read_text(errors="replace")
    assert "Acme Box" in console
    assert "Strake" not in console


def test_brand_unit_is_enabled(built: Path) -> None:
    tree = json.loads((built / "tree/tree.json").read_text())
    links = {entry["path"] for entry in tree if entry["kind"] == "link"}
    assert "etc/systemd/system/multi-user.target.wants/acme-agent.service" in links
