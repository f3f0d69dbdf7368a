"""This tree's agent and update server, against the repository that released agents are tried on."""

import pytest

from release.testkit import NOW
from services.lib import trust
from services.lib.release import architectures, flavors, variants
from services.lib.trust.layout import delta_name
from services.update.errors import UnsupportedError
from services.update.extensions.fetch import Fetcher
from services.update.install import attempt
from services.update.install.request import UpdateRequest
from services.update.machine.status import State
from services.update.repository import published
from services.update.settings import Settings
from services.update.testkit import SmallMachine
from services.update_server.repository import reader
from services.update_server.repository.location import Location
from tests.compatibility.released.architectures import NEW, OLD, publish, system


@pytest.fixture(scope="module")
def work(tmp_path_factory):
    publish(directory := tmp_path_factory.mktemp("architectures"))
    return directory


def become(monkeypatch, variant):
    monkeypatch.setattr(architectures, "running", lambda: variant.architecture)
    monkeypatch.setattr(flavors, "running", lambda *_: variant.flavor)


def update(work, tmp_path, variant, flavor=""):
    disk = SmallMachine(tmp_path / "machine", system(tmp_path, OLD, variant))
    (disk.root / "usr").mkdir(parents=True, exist_ok=True)  # With it, the agent tries a delta.
    source = trust.Source.at(str(work / "repository"))
    request = UpdateRequest(Settings(flavor=flavor), State(), lambda *_: None, "alpha")
    repository = attempt.Repository(source, work / "root.json", tmp_path / "work", NOW)
    attempt.attempt(disk.machine, request, repository)
    return disk


@pytest.mark.parametrize("variant", variants.ALL, ids=str)
def test_each_machine_installs_its_own_variant(work, tmp_path, monkeypatch, variant):
    become(monkeypatch, variant)
    fetch, fetched = trust.Session.stream, []
    monkeypatch.setattr(trust.Session, "stream", lambda s, t: fetched.append(t.path) or fetch(s, t))
    disk = update(work, tmp_path, variant)
    deltas = [path.rpartition("/")[2] for path in fetched if "difference" in path]
    assert deltas == [delta_name(OLD, variant.name)]
    (staged,) = disk.esp.rglob(f"*{NEW}*")
    assert staged.name == f"strake_{NEW}+3.efi"
    assert staged.read_bytes() == system(tmp_path, NEW, variant).kernel
    assert disk.reboot().version == NEW


@pytest.mark.parametrize(
    ("variant", "flavor"), [(variants.LEAN, "arm64"), (variants.ARM64, "lean")]
)
def test_no_flavor_leads_to_another_architecture(work, tmp_path, monkeypatch, variant, flavor):
    become(monkeypatch, variant)
    with pytest.raises(UnsupportedError, match=f"it needs the flavor {flavor}"):
        update(work, tmp_path, variant, flavor)


@pytest.mark.parametrize(("variant", "end"), [(variants.METAL, ""), (variants.ARM64, "-arm64")])
def test_extensions_and_tools_are_those_of_the_machine(work, tmp_path, monkeypatch, variant, end):
    become(monkeypatch, variant)
    source, root = trust.Source.at(str(work / "repository")), (work / "root.json").read_bytes()
    with trust.session(tmp_path / "trust", root, source, NOW) as session:
        extensions = Fetcher(None, session, "alpha").published(NEW)
        assert sorted(extensions) == ["cockpit", "docker", "kubernetes"]
        assert extensions["docker"].path.endswith(f"{NEW}-docker{end}.raw")
        for suffix, expected in (
            ("-toolbox.tar", f"strake_{NEW}-toolbox{end}.tar".encode()),
            (f"_{NEW}-loader.efi", f"strake_{NEW}-loader{end}.efi".encode()),
            (f"_{NEW}-metal.root", system(tmp_path, NEW, variant).slot),
        ):
            published.fetch(session, "alpha", NEW, suffix, tmp_path / "file")
            assert (tmp_path / "file").read_bytes() == expected


def test_the_update_server_reads_the_file_of_each_architecture(work, tmp_path):
    contents = reader.read(Location(str(work / "repository")), None, tmp_path, NOW.timestamp())
    package = contents.packages[str(NEW)]
    assert package.name.endswith(f".strake_{NEW}.root")
    assert package.offers["alpha"].architectures["arm64"].name.endswith(f"{NEW}-arm64.root")
    assert package.offers["alpha"].flavors["metal"].name.endswith(f"{NEW}-metal.root")
    assert contents.served == {("alpha", str(OLD)), ("alpha", str(NEW))}
