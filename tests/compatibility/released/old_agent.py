"""A released update agent updates from this tree's export, after a copy and a garbage collection.

The agent's code comes from git, and runs in its own process on a simulated disk.
"""

import datetime
import json
import os
import subprocess
import sys
from pathlib import Path

from release.publishing.export import oci
from services.lib import proc, trust
from services.lib.oci import artifact
from tests.harness.programs import programs
from tests.harness.registry import docker_registry
from tests.harness.scenario import expect
from tools.workspace import repo_root

_RELEASES = 50
_FILES = 56
_MACHINE = Path(__file__).with_name("old_agent.py.in")


def released_program(
    commit: str, program: Path, work: Path, *arguments: str
) -> subprocess.Popen[str]:
    """Start a program on a commit's modules. Its first argument is the new `work`/machine."""
    old = work / "old"
    machine = work / "machine"
    for directory in (old, machine):
        directory.mkdir()
    code = ("release", "services", "tools")
    proc.run(["git", "-C", repo_root(), "archive", "-o", work / "old.tar", commit, *code])
    proc.run(["tar", "-C", old, "-xf", work / "old.tar"])
    argv = [sys.executable, "-c", program.read_text(), str(machine), *arguments]
    env = {**os.environ, "PYTHONPATH": str(old)}
    return subprocess.Popen(
        argv, cwd=old, env=env, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    )


def check(archive: Path, work: Path) -> str:
    """Run the agent of the commit whose sample export is `archive`."""
    machine = work / "machine"
    with (
        released_program(archive.parent.name, _MACHINE, work, str(_RELEASES), str(_FILES)) as agent,
        docker_registry(work / "origin") as origin,
        docker_registry(work / "mirror") as mirror,
    ):
        assert agent.stdin and agent.stdout
        expect(bool(then := agent.stdout.readline().strip()), "the released code did not start")
        now = datetime.datetime.fromisoformat(then)
        with oci.DirectoryDestination.opened(work / "stick") as stick:
            digest = _export(machine, machine / "repository", stick, now).digest
        layers = _count_layers(work / "stick" / artifact.LAYOUT_BLOBS, digest)
        expect(max(layers) <= 190, f"a manifest has {max(layers)} layers")
        _export(
            machine, work / "stick", oci.RegistryDestination(f"oci://127.0.0.1:{origin}/os"), now
        )
        _copy_and_collect(origin, mirror, work / "mirror")
        for server in (f"file://{work}/stick", f"oci://127.0.0.1:{mirror}/os"):
            print(server, file=agent.stdin, flush=True)
            expect(agent.stdout.readline() == "True\n", f"the agent did not update from {server}")
    return (
        f"its agent updates from a new export of {sum(layers)} files in {len(layers)} manifests,"
        " and from a collected mirror"
    )


def _export(
    machine: Path, place: Path, destination: oci.Destination, now: datetime.datetime
) -> oci.Summary:
    root = (machine / "root.json").read_bytes()
    source = trust.Source.at(str(place))
    with trust.session(machine.with_name("trust"), root, source, now) as session:
        return oci.export(session, destination, oci.Selection())


def _count_layers(blobs: Path, index: str) -> list[int]:
    manifests = artifact.listed((blobs / index.removeprefix("sha256:")).read_bytes())
    return [len(json.loads((blobs / each).read_bytes())["layers"]) for each in manifests]


def _copy_and_collect(origin: int, mirror: int, storage: Path) -> None:
    tools = programs("registries")
    options = ("--src=docker", "--dest=docker", "--src-tls-verify=false", "--dest-tls-verify=false")
    places = (f"127.0.0.1:{origin}/os", f"127.0.0.1:{mirror}")
    proc.run([tools / "skopeo", "--insecure-policy", "sync", "--all", *options, *places])
    config = storage / f"{mirror}.yml"
    proc.run([tools / "docker-registry", "garbage-collect", "--delete-untagged", config])
