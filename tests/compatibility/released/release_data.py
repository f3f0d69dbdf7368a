"""Check that this tree still reads a released TUF repository, OCI export, product or workloads.

`suite` calls each check with a *sample*, which is such data as an earlier release wrote it, and
with an empty work directory. A check returns a one-line summary, or raises an error. A *product* is
a vendor's brand in a git repository of its own.
"""

import datetime
import json
import shutil
import tomllib
from pathlib import Path

from release.branding.product import settings
from release.contents import written_notes
from release.manifest import parse_manifest
from services.lib import trust
from services.lib.machine.workloads import WorkloadFiles
from services.lib.release.version import load_version
from services.lib.trust.file_names import MANIFEST
from services.lib.trust.layout import target_path
from tests.compatibility.released import recorded
from tests.compatibility.released.programs import output
from tests.harness.scenario import ScenarioError, expect_equal, expect_in
from tools.brand import load_brand
from tools.workspace import repo_root

_CHANNEL = "alpha"
_BRAND_FILES = {
    "logo.svg": "logo.svg",
    "keys/secure-boot.key": "keys/test-secure-boot.key",
    "keys/secure-boot.crt": "keys/test-secure-boot.crt",
    "trust/1.root.json": "trust/1.root.json",
}
"""The files that the sample product lacks, and the default brand's files that replace them."""


def check_repository(repository: Path, work: Path) -> str:
    """Verify the metadata from the first root, and compare each manifest with the signed files.

    The metadata has expired by now, so it is verified as of just before its timestamp expired.
    """
    metadata = repository / "metadata"
    expires = json.loads((metadata / "timestamp.json").read_bytes())["signed"]["expires"]
    then = datetime.datetime.fromisoformat(expires) - datetime.timedelta(minutes=1)
    root = (metadata / "1.root.json").read_bytes()
    summaries = []
    with trust.session(work, root, trust.Source.at(str(repository)), then) as session:
        for offer in session.channel(_CHANNEL).offers:
            files = {Path(file.path).name: file for file in session.files(_CHANNEL, offer.version)}
            target = session.find(target_path(_CHANNEL, offer.version, MANIFEST))
            if target is None:
                raise ScenarioError(f"{offer.version} has no signed manifest")
            manifest = parse_manifest(session.read(target), str(repository))
            listed = {artifact.name: artifact.sha256 for artifact in manifest.artifacts}
            signed = {name: file.sha256 for name, file in files.items() if name in listed}
            expect_equal(signed, listed, f"the artifacts of {offer.version}")
            summaries.append(f"{offer.version} with {len(listed)} artifacts")
    if not summaries:
        raise ScenarioError(f"{repository} has no release in {_CHANNEL}")
    return ", ".join(summaries)


def check_oci_export(archive: Path, work: Path) -> str:
    """Verify the export from its first root, and compare the report."""
    sample = recorded.unpack(archive, work)
    options = ("--root", sample / "1.root.json", "--fresh", "--json")
    report = output(repo_root() / "strake", "verify", sample / "export", *options)
    recorded.expect_output(sample / "expected/verify.json", report, ["place", "milliseconds"])
    return f"{len(json.loads(report)['releases'])} releases in channels"


def check_product(sample: Path, work: Path) -> str:
    """Load strake.toml, brand.toml, version.toml and the release notes."""
    product = settings.parse((sample / "strake.toml").read_text())
    stored = tomllib.loads((sample / "strake.toml").read_text())
    expect_equal(tomllib.loads(str(product)), stored, "strake.toml")
    shutil.copyfile(sample / "brand.toml", work / "brand.toml")
    (work / "overlay").mkdir()
    for name, replacement in _BRAND_FILES.items():
        (work / name).parent.mkdir(exist_ok=True)
        shutil.copyfile(repo_root() / "os/brands/strake" / replacement, work / name)
    version = load_version(sample / "version.toml")
    written_notes.require_publishable(sample)
    notes = {
        str(path.relative_to(sample)): written_notes.publishable(path.read_text())
        for path in sample.glob(f"{written_notes.DIRECTORY}/*")
    }
    published = written_notes.new_text({}, [notes], (), (None, version))
    for name in notes:
        expect_in((sample / name).read_text().strip(), published)
    return f"{load_brand(work).name} {version}, with {len(notes)} release notes"


def check_workloads(sample: Path, work: Path) -> str:
    """Read the record and the findings, and write them again without a loss."""
    released = WorkloadFiles(sample)
    record = released.record()
    if record is None:
        raise ScenarioError(f"{sample} has no record that this tree can read")
    copy = WorkloadFiles(work)
    copy.save_record(record)
    copy.save_findings(released.findings())
    for file in sample.glob("*.json"):
        recorded.expect_output(file, (work / file.name).read_text())
    return f"{len(record.workloads)} workloads of {record.version}"
