"""Follow docs/release/next-debian.md: take a used machine to Debian testing, and back again.

The vendor's brand has PostgreSQL, whose major version changes with Debian's. So the first release
is a barrier that dumps the databases, and the second one restores them. The cut of the second must
be refused until the vendor has said so.
"""

import re
from collections.abc import Sequence

from release.source_tree import versions
from services.lib import proc
from services.lib.release.version import Version
from tests.harness import used_machine
from tests.harness.scenario import expect, expect_in, machines
from tests.harness.scenario.context import Context
from tests.harness.scenario.machines import UPDATE_TIMEOUT_S, Log, UpdateSetup
from tests.harness.scenario.shell import PODMAN_SETUP, expect_output, retry, succeed
from tests.release.builds.modules import NAME, SourceTree
from tests.release.builds.vendor_brands import remove_vendor_brands
from tests.release.builds.vendor_environment import vendor_environment
from tools.brand import load_brand
from tools.debian import commands
from tools.debian import lock as locks
from tools.reproduce import copy_tree
from tools.vm import Image, VirtualMachine
from tools.workspace import repo_root

NEXT = "forky"
_BRAND = ("--brand", NAME)
_PSQL = "runuser -u postgres -- psql --quiet --no-align --tuples-only --command"
_USES = (
    "a private CA",
    "added users",
    "changed files in /etc",
    "a podman container with a volume",
    "an etcd member",
)
_FEATURES = [feature for feature in used_machine.FEATURES if feature.name in _USES]
_CHECK_TIMEOUT_S = 300.0

_DUMP = """\
[Unit]
Description=Dump the databases at shutdown
After=postgresql.service
Requires=postgresql.service

[Service]
Type=oneshot
RemainAfterExit=yes
User=postgres
WorkingDirectory=/var/lib/postgresql
ExecStart=rm -f dump.sql
ExecStop=sh -ec 'pg_dumpall -f dump.new; mv dump.new dump.sql'
TimeoutStopSec=infinity

[Install]
WantedBy=multi-user.target
"""
_RESTORE = """\
[Unit]
Description=Restore the databases of the previous PostgreSQL
Before=first-boot-postgresql-common.service postgresql.service postgresql@18-main.service
ConditionPathExists=/var/lib/postgresql/dump.sql

[Service]
Type=oneshot
User=postgres
WorkingDirectory=/var/lib/postgresql
ExecStart=/usr/lib/acme/restore-databases
ExecStartPost=+systemctl start --no-block postgresql@18-main.service

[Install]
WantedBy=multi-user.target
"""
_RESTORE_SCRIPT = """\
#!/bin/sh -e
PATH=/usr/lib/postgresql/18/bin:$PATH
config=/etc/postgresql/18/main
mkdir -p $config
cp -aT /etc/postgresql/17/main $config
sed -i 's|17/main|18/main|; s|17-main|18-main|' $config/postgresql.conf
rm -rf 18/new
initdb --auth-local peer --auth-host scram-sha-256 --locale C.UTF-8 18/new
options="--config-file=$config/postgresql.conf --data-directory=$PWD/18/new"
pg_ctl -D 18/new -o "$options -h '' -k $PWD -p 5432" start
grep -vx 'CREATE ROLE postgres;' dump.sql | psql -h "$PWD" -q -v ON_ERROR_STOP=1
pg_ctl -D 18/new stop
mv --backup=numbered -T 18/new 18/main
mv dump.sql restored.sql
"""


def run(context: Context) -> None:
    """Run the scenario."""
    tree = SourceTree(context.work / "source", context.log)
    _create_brand(tree)
    _ship(tree, "dump-databases", _DUMP)
    tree.strake("cut", "alpha", *_BRAND)
    first = versions.load(tree.root).version
    image = context.work / "first"
    (tree.root / f"dist/os.brands.{NAME}/image").rename(image)
    second = _cut_on_next_debian(tree, barrier=first)
    root = load_brand(tree.brand).root.read_bytes()
    server = context.serve(tree.root / f"dist/repository-{NAME}", root)
    setup = context.update_setup(
        Image.load(image), server=server, disk_size=6144, memory=2048, cpus=1
    )
    run_machine(setup, first, second, context.log)


def _create_brand(tree: SourceTree) -> None:
    copy_tree(repo_root(), tree.root)
    remove_vendor_brands(tree.root)
    _git(tree, "init", "--initial-branch=main")
    _git(tree, "config", "user.name", "Acme releases")
    _git(tree, "config", "user.email", "releases@acme.example.org")
    tree.strake("brand", "new", NAME)
    path = tree.brand / "brand.toml"
    packages = 'packages = ["postgresql"]'
    text = re.sub(r"(?m)^packages = .*$", packages, path.read_text("utf-8"), count=1)
    path.write_text(f"formats = []\n{text}", "utf-8")


def _ship(tree: SourceTree, name: str, unit: str) -> None:
    """Make `unit` the brand's only own service, lock the brand, and commit all changes."""
    systemd = tree.brand / "overlay/usr/lib/systemd"
    (systemd / "system").mkdir(exist_ok=True)
    for earlier in (systemd / "system").glob("*.service"):
        earlier.unlink()
    (systemd / f"system/{name}.service").write_text(unit, "utf-8")
    preset = f"enable postgresql.service\nenable {name}.service\n"
    (systemd / f"system-preset/05-{NAME}.preset").write_text(preset, "utf-8")
    tree.strake("brand", "lock", NAME)
    _git(tree, "add", "--all")
    _git(tree, "commit", "--quiet", "--message", f"Ship {name}.service")


def _git(tree: SourceTree, *arguments: str) -> None:
    proc.run(["git", *arguments], base=vendor_environment(), cwd=tree.root)


def _cut_on_next_debian(tree: SourceTree, barrier: Version) -> Version:
    tree.strake("lock", "--debian", NEXT)
    script = tree.brand / "overlay/usr/lib/acme/restore-databases"
    script.parent.mkdir()
    script.write_text(_RESTORE_SCRIPT, "utf-8")
    script.chmod(0o755)
    _ship(tree, "restore-databases", _RESTORE)
    expect(locks.load(commands.lock_path(tree.root)).is_of(NEXT), f"the lock is not of {NEXT}")

    status, refusal = tree.strake("cut", "alpha", *_BRAND, check=False)
    expect(status != 0, "a release that cannot open the machines' databases was cut")
    expect_in("postgresql-17 would be replaced by postgresql-18", refusal)
    expect_in("--barrier", refusal)
    # Debian testing has some packages in a lower version than the fixes for Debian 13.
    waiver = ("--waive", "package:*", "--why", "The barrier dumps the databases")
    tree.strake("cut", "alpha", *_BRAND, "--barrier", str(barrier), *waiver)
    return versions.load(tree.root).version


def run_machine(setup: UpdateSetup, first: Version, second: Version, log: Log) -> None:
    """Use a machine with the first release, update it, and roll it back."""
    expect(len(_FEATURES) == len(_USES), "a feature of `used_machine` was renamed")
    with setup.machine(fresh=True) as machine:
        machines.expect_version(machines.wait_booted(machine), first)
        succeed(machine, PODMAN_SETUP)
        for feature in _FEATURES:
            succeed(machine, feature.setup, timeout=UPDATE_TIMEOUT_S)
        retry(machine, f"{_PSQL} \"create table notes as select 'kept' as note\"")
        _expect_everything(machine, [], log)
        debian = succeed(machine, "uname -r; python3 --version").split()

        log(machines.update(machine, second))
        machines.expect_version(machines.reboot(machine), second)
        _expect_everything(machine, debian, log)
        succeed(machine, "etcdctl put written later; echo later >/etc/written")

        machine.ssh("sudo strakectl rollback", timeout=UPDATE_TIMEOUT_S)
        machines.expect_version(machines.reboot(machine), first)
        _expect_everything(machine, [], log)
        expect_output(machine, "etcdctl get written; cat /etc/written", "written later later")


def _expect_everything(machine: VirtualMachine, earlier: Sequence[str], log: Log) -> None:
    """Check all that the machine has. Its kernel and Python must not be the `earlier` ones."""
    kernel, _, python = succeed(machine, "uname -r; python3 --version").split()
    expect(not {kernel, python} & {*earlier}, f"Linux {kernel} or Python {python} is not new")
    succeed(machine, "ls /usr/lib/python3.*/__pycache__/argparse.*.pyc")
    for feature in _FEATURES:
        retry(machine, feature.check, _CHECK_TIMEOUT_S, interval=5)
    retry(machine, f"{_PSQL} 'select note from notes' | grep -x kept", _CHECK_TIMEOUT_S)
    log(f"with Linux {kernel} and Python {python}, it has its database, {', '.join(_USES)}")
