"""The cosign commands of docs/release/verify.md, in a network namespace that has no way out."""

import json
import re
import shutil
from pathlib import Path

import pytest

from release.testkit import ONE, make_repository, publish
from services.lib import proc
from tests.harness.programs import package_tree
from tools.sandbox import Bind, Sandbox

MANUAL = (Path(__file__).resolve().parents[3] / "docs/release/verify.md").read_text()
(WRITE_ROOT,) = re.findall(r"^echo .*trusted_root\.json$", MANUAL, re.MULTILINE)
SIGNATURE, ATTESTATION = re.findall(r"^cosign .*", MANUAL, re.MULTILINE)


@pytest.fixture
def work(tmp_path):
    repository, work = make_repository(tmp_path), tmp_path / "work"
    publish(repository, tmp_path, ONE)
    work.mkdir()
    for path in repository.store.targets.glob("alpha/*/*"):
        shutil.copyfile(path, work / path.name.partition(".")[2].replace("strake.efi", "FILE"))
    (work / "KEY.pem").write_text(
        repository.keys.signers("artifacts")[0].public_key.keyval["public"]
    )
    proc.run(["sh", "-c", WRITE_ROOT], cwd=work)
    bundle = json.loads((work / "provenance.sigstore.json").read_text())
    del bundle["dsseEnvelope"]["signatures"][0]["keyid"]
    (work / "attestation.json").write_text(json.dumps(bundle))
    return work


def cosign(work, command):
    sandbox = Sandbox(package_tree("registries"), (Bind(work, "/build", writable=True),))
    return sandbox.run(command.split(), check=False, timeout=120)


@pytest.mark.costly
@pytest.mark.parametrize("command", [SIGNATURE, ATTESTATION], ids=["signature", "attestation"])
def test_the_command_accepts_the_file_and_no_other(work, command):
    done = cosign(work, command)
    assert (done.returncode, b"Verified OK" in done.stderr) == (0, True), done.stderr
    (work / "FILE").write_text("another")
    assert cosign(work, command).returncode == 1
