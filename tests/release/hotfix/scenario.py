"""The steps of the hotfix scenario: a vendor fixes a CVE in stable, while alpha and beta are ahead.

The vendor works with the commands of the manual. `vendor.on_bucket` runs ./strake against its
release repository, which is in a mock of a bucket. `vendor.vault` is a mock key service that
records which keys have signed. `vendor.facts` keeps versions and progress between steps and runs.
Its keys `stable`, `beta` and `hotfix` are the versions of three releases, and `fixed` is the
version of the Debian package that fixes the made-up CVE.
"""

import io
import json
import shutil
from collections.abc import Callable
from functools import partial
from pathlib import Path

from release.assurance.advisories import names
from release.branding.brand import secureboot
from services.lib.release import flavors
from services.lib.release.version import parse_version
from services.lib.secureboot import signed
from services.lib.trust.layout import ADVISORIES
from tests.harness.scenario import expect, expect_equal, expect_in
from tests.harness.scenario.context import Context
from tests.release.hotfix import fix, machine
from tests.release.hotfix.fix import CVE, SOURCE
from tests.release.hotfix.vendor import BRAND, MAIN, Vendor
from tools.image.boot.authenticode import read_certificate
from tools.workspace import repo_root, store_dir

_SHORT_LIST = ("keys", "boot", "update")
"""The checks that a new brand requires of a release before it enters stable."""
_WAIVE_ALL = ("--waive", "all", "--why", "This release only sets the scene")
_AUDIT_FAILED = 3


def run(context: Context, directory: Path | None = None) -> None:
    """Run the scenario. In a `directory` of an earlier run, the finished steps are not repeated."""
    with Vendor.opened(directory or context.work / "vendor", context.log) as vendor:
        finished = vendor.facts.setdefault("finished", [])
        for title, step in _steps(context).items():
            context.log(f"== {title}{' (finished earlier)' if title in finished else ''}")
            if title in finished:
                continue
            if finished:  # Each run's server has another port.
                vendor.on_bucket(
                    "repository", "configure", "--public-url", vendor.bucket.public_url
                )
            step(vendor)
            finished.append(title)
            vendor.save()


def _steps(context: Context) -> dict[str, Callable[[Vendor], None]]:
    return {
        "a brand keeps its keys in a key service": _create_brand,
        "stable gets a release": _cut_stable,
        "alpha and beta move ahead": _move_ahead,
        "a CVE appears, and the audit finds it in stable": _audit,
        "a hotfix branch gets the fix": _start_hotfix,
        "the hotfix is qualified and published": _cut_hotfix,
        "the advisory reaches the bucket": _advise,
        "a rebuilder reproduces the hotfix": machine.rebuild,
        "a machine waits for the rebuilder, and updates": partial(machine.update, context=context),
        "the unfixed beta is refused": _refuse_beta,
    }


def _create_brand(vendor: Vendor) -> None:
    vendor.facts["stable"] = str(vendor.fork(repo_root()))
    vendor.facts["fixed"] = fix.fixed_version(fix.locked(vendor.tree).version)
    service = ("--service", vendor.vault.PREFIX)
    names = ("--title", "Acme OS", "--domain", "acme.example.org")
    vendor.strake("brand", "new", BRAND, *names, "--flavor", "lean")
    vendor.strake("keys", "init", "--generate", *service, "--brand", BRAND)
    vendor.strake("keys", "sign", "--all", "--brand", BRAND)
    vendor.strake("brand", "secure-boot", BRAND, *service)
    vendor.commit("Add the Acme brand")


def _cut_stable(vendor: Vendor) -> None:
    version = vendor.facts["stable"]
    if "stable_is_cut" not in vendor.facts:
        vendor.on_bucket("cut", "alpha", "--version", version)
        built = vendor.tree / f"dist/os.brands.{BRAND}/image"
        shutil.copytree(built, vendor.directory / machine.IMAGE, dirs_exist_ok=True)
        vendor.facts["stable_is_cut"] = True
        vendor.save()
    vendor.on_bucket("promote", version, "alpha", "stable", *_WAIVE_ALL)


def _move_ahead(vendor: Vendor) -> None:
    if str(vendor.newest("alpha")) == vendor.facts["stable"]:
        vendor.on_bucket("cut", "alpha")
    vendor.facts["beta"] = version = str(vendor.newest("alpha"))
    vendor.on_bucket("promote", version, "alpha", "beta", *_WAIVE_ALL)


def _audit(vendor: Vendor) -> None:
    """The audit passes with feeds that lack the CVE, and fails with feeds that have it."""
    vendor.on_bucket("audit", "stable", *fix.feed_options(vendor.directory / "feeds", None))
    report = vendor.on_bucket("audit", "stable", *_feeds(vendor), status=_AUDIT_FAILED).text
    vendor.log(report)
    for text in (f"{vendor.facts['stable']} (stable)", SOURCE, CVE, vendor.facts["fixed"]):
        expect_in(text, report)


def _start_hotfix(vendor: Vendor) -> None:
    started = json.loads(vendor.on_bucket("hotfix", "stable", "--json").text)
    expect_equal(started["version"], vendor.facts["stable"], "the base of the hotfix")
    expect_equal(vendor.git("branch", "--show-current"), started["branch"], "the branch")
    fix.lock_fixed(vendor.tree, store_dir(), vendor.facts["fixed"])
    vendor.commit(f"Fix {CVE} in {SOURCE}")


def _cut_hotfix(vendor: Vendor) -> None:
    vendor.vault.signed.clear()
    result = json.loads(vendor.on_bucket("cut", "stable", "--json").text)
    vendor.facts.update(hotfix=result["version"], tag=result.get("tag"))
    vendor.facts["signed_by"] = sorted(set(vendor.vault.signed))


def _advise(vendor: Vendor) -> None:
    vendor.git("switch", "--quiet", MAIN)
    _check_hotfix(vendor)
    vendor.on_bucket("audit", "stable", *_feeds(vendor))
    vendor.vault.signed.clear()
    vendor.log(vendor.on_bucket("publish-advisories", *_feeds(vendor)).text)
    _expect_signed(vendor.vault.signed, "stable", "online")
    statuses = {name: _vex_statuses(vendor, vendor.facts[name]) for name in ("stable", "hotfix")}
    expect_equal(statuses, {"stable": {"affected"}, "hotfix": {"fixed"}}, f"the status of {CVE}")
    vendor.strake("verify", vendor.bucket.public_url, "--newest", "--brand", BRAND)


def _check_hotfix(vendor: Vendor) -> None:
    old, hotfix, ahead = (parse_version(vendor.facts[key]) for key in ("stable", "hotfix", "beta"))
    expect(old < hotfix < ahead, f"the hotfix {hotfix} is not between {old} and {ahead}")
    newest = [vendor.newest(name) for name in ("stable", "beta", "alpha")]
    expect_equal(newest, [hotfix, ahead, ahead], "the newest releases of stable, beta and alpha")
    _expect_signed(vendor.facts["signed_by"], "artifacts", "stable", "online")
    _check_uki_signer(vendor)
    channels = json.loads(vendor.on_bucket("channels", "--json").text)
    checks = channels["channels"]["stable"]["releases"][0]["qualification"]["checks"]
    # A failed check ends the scenario, so only a run that was resumed can have retried one.
    passed = {
        check["name"]: (check["status"].removesuffix("-after-retry"), check["waiver"])
        for check in checks
    }
    expect_equal(passed, dict.fromkeys(_SHORT_LIST, ("passed", None)), f"the checks of {hotfix}")
    lacking = {entry["channel"] for entry in channels["lacking"]}
    expect("beta" in lacking, f"./strake channels does not say that beta lacks the fix: {lacking}")
    vendor.log(f"{hotfix} has passed {', '.join(_SHORT_LIST)}, and is tagged {vendor.facts['tag']}")


def _check_uki_signer(vendor: Vendor) -> None:
    """Look at the published UKI, because a cut that was resumed asks for no new signature."""
    brand = vendor.tree / "os/brands" / BRAND
    expect(not (brand / secureboot.PRIVATE).exists(), "the Secure Boot key is outside the service")
    uki = machine.hotfix_file(vendor, machine.hotfix_manifest(vendor).by_kind("uki").name)
    expect(
        signed.certificates(io.BytesIO(uki)) == (read_certificate(brand / secureboot.CERTIFICATE),),
        "the hotfix's UKI is not signed with the service's key",
    )


def _refuse_beta(vendor: Vendor) -> None:
    """Every check is waived, so that only the missing fix stands in the way."""
    beta = vendor.facts["beta"]
    hotfix = vendor.facts["hotfix"]
    refusal = vendor.on_bucket("promote", beta, "beta", "stable", *_WAIVE_ALL, status=1)
    vendor.log(text := refusal.stderr.decode())
    for part in (f"{beta} would take away what stable has in {hotfix}", vendor.facts["fixed"], CVE):
        expect_in(part, text)
    expect_equal(str(vendor.newest("stable")), hotfix, "the newest release of stable")


def _feeds(vendor: Vendor) -> tuple[str, ...]:
    """Write mock vulnerability feeds that list the CVE, and return the options that select them."""
    return fix.feed_options(vendor.directory / "feeds", vendor.facts["fixed"])


def _expect_signed(keys: list[str], *roles: str) -> None:
    for role in roles:
        expect(any(role in key for key in keys), f"no {role} key of the service has signed: {keys}")


def _vex_statuses(vendor: Vendor, version: str) -> set[str]:
    """Return what the signed VEX document of a release in stable says about the CVE."""
    name = names.openvex(names.document_id(BRAND, parse_version(version), flavors.LEAN))
    with vendor.public_session() as session:
        published = session.supplement("stable", ADVISORIES)
        expect(name in published, f"the advisories of stable lack {name}")
        statements = json.loads(session.read(published[name]))["statements"]
    return {entry["status"] for entry in statements if entry["vulnerability"]["name"] == CVE}
