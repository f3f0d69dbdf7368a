"""The release commands, for a brand that ships Debian's kernel alone."""

import json
import re

import pytest

from cli.builds import first_build_notice, image_target
from cli.testkit import call, small_tree
from release.contents.artifacts import artifact_set
from release.workflows.cut.testkit import FIRST
from tools.brand import BrandError

ACME = ("--brand", "acme")


def succeed(*arguments):
    done = call(*arguments)
    assert done.exception is None, (done.exception, done.output)
    return done.stdout


def commit(tree):
    tree.git("add", "-A")
    tree.git("commit", "-q", "-m", "Change the brand")


def edit(tree, old, new):
    path = tree.brand.directory / "brand.toml"
    assert old in path.read_text()
    path.write_text(path.read_text().replace(old, new))


def set_flavors(tree, *names):
    path = tree.brand.directory / "brand.toml"
    path.write_text(
        re.sub(r"(?m)^flavors = .*", f"flavors = {json.dumps(names)}", path.read_text())
    )
    commit(tree)


@pytest.fixture
def new_brand(tmp_path, monkeypatch):
    tree = small_tree(tmp_path, monkeypatch)
    for module in ("cli.builds", "cli.options.image_variant"):
        monkeypatch.setattr(f"{module}.repo_root", lambda: tree.root)
    monkeypatch.setenv("STRAKE_REPOSITORY", str(tmp_path / "repository"))

    def create(*options):
        succeed("brand", "new", "acme", *options)
        tree.name = "acme"
        edit(tree, 'words = ["strake"]', "words = []")  # The fake outputs cannot be scanned.
        commit(tree)
        return tree

    return create


def cut(*options):
    return json.loads(succeed("cut", "alpha", "--json", *ACME, *options))


def test_no_command_asks_for_the_compiled_kernel(new_brand, tmp_path):
    tree = new_brand()
    release = cut()
    prefix = f"acme_{release['version']}"
    names = {artifact["name"].removeprefix(prefix) for artifact in release["artifacts"]}
    assert {"-metal.root", "-metal.efi", "-metal.qcow2", "-docker.raw", "-kernel.config"} <= names
    assert not {".root", ".efi", ".qcow2", "-kernel-inputs.json.xz"} & names
    succeed("diff", *ACME)
    built = {target for targets in tree.built for target in targets}
    assert {target for target in built if not target.startswith("os/brands/acme:")} == {
        "os/image:bios"
    }
    assert image_target("acme") == image_target("acme", "metal") == "os/brands/acme:image"
    assert first_build_notice(["os/brands/acme:image"], tmp_path) == ""
    with pytest.raises(BrandError, match="has no lean flavor"):
        image_target("acme", "default")


@pytest.mark.costly
def test_releases_are_verified_offered_and_compared(new_brand, tmp_path):
    tree = new_brand()
    first = cut()["version"]
    tree.overrides["kernel-config"] = b"CONFIG_NFS_FS=y\n"
    second = cut()["version"]
    succeed("verify", *ACME)
    changes = succeed("diff", first, second, *ACME)
    assert "NFS_FS" in changes
    assert "(published delta)" in changes
    page = (tmp_path / "repository/index.html").read_text()
    assert f"-drive file=acme_{second}-metal.qcow2," in page
    assert [path.name for path in tmp_path.glob("repository/targets/**/*.difference")] == []


@pytest.mark.costly
def test_the_lean_flavor_can_be_added_but_not_dropped_unawares(new_brand):
    tree = new_brand()
    cut()
    set_flavors(tree, "metal", "lean")
    assert image_target("acme") == "os/brands/acme:metal"
    both = cut()
    names = {artifact["name"] for artifact in both["artifacts"]}
    assert {f"acme_{both['version']}{end}" for end in (".root", "-metal.root")} <= names
    set_flavors(tree, "metal")
    refusal = call("cut", "alpha", *ACME).exception
    assert re.search("lacks lean, .* would get no more updates", refusal.message)
    assert '"lean" in the flavors' in refusal.hint
    cut("--waive", "flavor:lean", "--why", "No machine runs it")
    succeed("verify", *ACME)


def test_kernel_fragments_are_refused(new_brand):
    tree = new_brand()
    tree.write("os/brands/acme/kernel.d/a.config", "CONFIG_BT=y\n")
    edit(tree, "kernel_fragments = []", 'kernel_fragments = ["kernel.d/a.config"]')
    assert "kernel_fragments would have no effect" in call("cut", "alpha", *ACME).exception.message


@pytest.mark.parametrize(
    ("options", "variants"),
    [
        ("--flavor metal", ["metal"]),
        ("--flavor lean", ["default"]),
        ("--flavor default --flavor metal", ["default", "metal"]),
    ],
)
def test_options_choose_the_flavors(new_brand, options, variants):
    tree = new_brand(*options.split())
    assert [variant.name for variant in tree.brand.variants] == variants
    assert not (tree.brand.directory / "BUILD").exists()
    targets = artifact_set(tree.root, tree.brand, FIRST).targets
    assert ("os/kernel:kernel" in targets) == ("default" in variants)


def test_a_brand_chooses_its_formats(new_brand):
    refusal = call("brand", "new", "acme", "--format", "qcow").exception
    assert refusal.message == "there is no image format 'qcow'"
    tree = new_brand("--format", "qcow2")
    assert "os/brands/acme:qcow2" in artifact_set(tree.root, tree.brand, FIRST).targets
    edit(tree, 'formats = ["qcow2"]\n', "formats = []\n")
    targets = artifact_set(tree.root, tree.brand, FIRST).targets
    assert "os/brands/acme:qcow2" not in targets
    assert "os/brands/acme:image" in targets


def test_an_image_is_not_built_without_a_listed_package(new_brand):
    tree = new_brand()
    edit(tree, "\npackages = []", '\npackages = ["nginx"]')
    with pytest.raises(BrandError, match="is not locked: nginx") as caught:
        image_target("acme")
    assert caught.value.command == "./strake brand lock acme --keep-versions"
