"""The image of `./strake boot` is the metal flavor's, without etcd's compiled modules."""

import json
import os

from services.lib.release import development
from tests.plugins.machines import CPUS, log_in, root, wait_for_boot
from tests.plugins.outputs import built
from tools.image.tree_step import COMPILED
from tools.vm import Image, Options, launched


def output(target, file):
    return json.loads((built(target, file) / file).read_bytes())


def test_only_the_compiled_modules_are_missing():
    released, interpreted = (
        {entry["path"].lstrip("/") for entry in output(target, "tree.json")}
        for target in ("os/image:metal-tree-layer", "os/interpreted:metal-tree")
    )
    assert interpreted < released
    assert {path for path in released - interpreted if not path.startswith(COMPILED)} == set()


def test_push_gets_a_development_image():
    uki = output("os/interpreted:metal-development", "uki.json")
    assert development.ARGUMENT in uki["cmdline"].split()


def test_the_machine_is_healthy_and_its_etcd_stores_a_key(programs, base, consoles):
    image = Image.load(built("os/interpreted:metal", "image.json"))
    assert image.slot is None
    accel = os.environ.get("STRAKE_ACCEL", "auto")
    options = Options(name="interpreted", memory=1024, cpus=CPUS, accel=accel)
    with launched(image, options, programs, base=base) as machine:
        consoles.append((options.name, machine.console))
        log_in(machine)
        assert wait_for_boot(machine) == "running"
        root(machine, "systemctl start etcd && etcdctl put greeting hello")
        assert root(machine, "etcdctl get --print-value-only greeting") == "hello"
