import hashlib
import io
import json
import random
import re
import ssl
from contextlib import suppress
from dataclasses import replace

import pytest

from services.config.encryption import change, cryptsetup
from services.config.encryption.testkit import Cryptenroll, PowerCutError
from services.config.errors import ConfigError
from services.config.secureboot import after_boot, enrollment, host, install, status
from services.config.secureboot.__main__ import main
from services.config.secureboot.host import Host
from services.lib.machine import problems, virtualization
from services.lib.release import architectures, debian_version
from services.lib.secureboot import pcr7, sbat, signature_lists, testkit
from services.lib.secureboot.boot_files import Places
from services.lib.secureboot.esp import loader_version, shim_version
from services.lib.secureboot.firmware import LOADER, SHIM
from services.lib.secureboot.testkit import BRAND, MICROSOFT

PLACES = Places(architectures.running())
FIRST = testkit.boot_files()
NEWER = replace(FIRST, shim=testkit.shim("17", signers=[BRAND]), loader=testkit.loader("258"))


@pytest.fixture
def root(tmp_path, monkeypatch):
    monkeypatch.setattr(change, "run", Cryptenroll())
    monkeypatch.setattr(cryptsetup, "_MEMORY", str(tmp_path))
    monkeypatch.setattr("os.fsync", lambda _: None)
    for name in ("run/strake/problems", "done"):
        (tmp_path / name).mkdir(parents=True)
    return tmp_path


def installed(root, *, with_shim=True, files=FIRST):
    """Write the ESP. Without the shim, it is one from before there were key lists."""
    contents = files.programs(PLACES, with_shim=with_shim) | (files.keys if with_shim else {})
    testkit.write(root / "boot", contents)
    run_release(root, 1, files)


def run_release(root, number, files, counter="", generation=1):
    line = f"dm-mod.create=x version={number}"
    uki = testkit.uki(files, line, generation)
    testkit.write(root, {f"boot/EFI/Linux/os_{number}{counter}.efi": uki})
    testkit.write(root, {"proc/cmdline": line.encode()})


def unit(root):
    assert after_boot.main([str(root / "done/release")], root) == 0
    found = problems.posted(0, root / "run/strake/problems")
    return " ".join(f"{each.message}; {each.hint}" for each in found)


def versions(root):
    facts = status.collect(root)
    return facts["shim"], facts["loader"]


def contents(root):
    return {path: path.read_bytes() for path in root.rglob("*") if path.suffix not in ("", ".lock")}


@pytest.mark.parametrize(
    ("state", "db", "owner_keys", "step"),
    [
        ("unsupported", [], [], "none"),
        ("setup", [], [], "sudo strakectl secure-boot enroll"),
        ("off", [MICROSOFT], [], "sudo strakectl secure-boot enroll"),
        ("off", [MICROSOFT], [BRAND], "turn Secure Boot on"),
        ("off", [BRAND], [], "turn Secure Boot on"),
        ("on", [MICROSOFT], [BRAND], "none"),
    ],
)
def test_the_next_step(root, capsys, state, db, owner_keys, step):
    installed(root)
    testkit.boot(root, state, db, owner_keys)
    assert main([], root) == 0
    assert f"Next step:    {step}" in capsys.readouterr().out
    assert main(["--json"], root) == 0
    assert json.loads(capsys.readouterr().out)["state"] == state


def test_an_older_machine_gets_the_shim_only_when_its_owner_enrolls(root, capsys):
    installed(root, with_shim=False)
    firmware = testkit.boot(root, "off")
    run_release(root, 2, NEWER)
    assert unit(root) == ""
    assert versions(root) == (None, "258")
    assert not (root / "boot/loader").exists()
    assert main(["enroll"], root) == 0
    assert versions(root) == ("17", "258")
    password = re.search(r"password (\w+)", capsys.readouterr().out)[1].encode("utf-16-le")
    request = firmware.read("MokNew", SHIM)
    assert signature_lists.parse(request).certificates == (BRAND,)
    assert firmware.read("MokAuth", SHIM) == hashlib.sha256(request + password).digest()
    assert "confirm the key" in status.collect(root)["next_step"]
    assert main(["cancel"], root) == 0
    assert not any(firmware.read(name, SHIM) for name in ("MokNew", "MokAuth", "MokTimeout"))


@pytest.mark.parametrize("signs_shim", [True, False])
def test_lists_without_microsoft_leave_a_chain_that_they_trust(root, signs_shim):
    installed(root, files=testkit.boot_files(signs_shim=signs_shim))
    firmware = testkit.boot(root, "setup", [], [])
    assert main(["enroll", "--without-microsoft"], root) == 0
    assert firmware.read_text("LoaderEntryOneShot", LOADER) == "secure-boot-keys-without-microsoft"
    testkit.boot(root, "on", [BRAND], [])
    assert status.would_boot(Host.running(root))
    assert bool(versions(root)[0]) == signs_shim


@pytest.mark.parametrize(
    ("state", "db", "arguments", "message"),
    [
        ("unsupported", [], [], "has no Secure Boot"),
        ("off", [], [], "trusts neither this key nor the shim"),
        ("off", [MICROSOFT], ["--without-microsoft"], "only firmware in setup mode"),
        ("off", [MICROSOFT], ["--certificate", __file__], "is not a certificate"),
        ("setup", [], [], "secure-boot enroll --confirm"),
        ("off", [MICROSOFT], [], "would not unlock STATE"),
    ],
)
def test_a_refused_enrollment_changes_nothing(root, capsys, state, db, arguments, message):
    installed(root, with_shim=False)
    testkit.boot(root, state, db)
    testkit.encrypt(root)
    before = contents(root)
    assert main(["enroll", *arguments], root) == 1
    assert message in capsys.readouterr().err
    assert contents(root) == before
    assert status.collect(root)["pending_enrollment"] is None


@pytest.mark.parametrize("encoding", ["utf-8-sig", "der"])
def test_a_further_owner_key_needs_no_consent(root, encoding):
    installed(root)
    firmware, other = testkit.boot(root, "on", owner_keys=[BRAND]), testkit.certificate("other")
    testkit.encrypt(root)
    pem = ssl.DER_cert_to_PEM_cert(other).replace("\n", " \r\n")
    (root / "other").write_bytes(other if encoding == "der" else pem.encode(encoding))
    assert main(["enroll", "--certificate", str(root / "other")], root) == 0
    assert signature_lists.parse(firmware.read("MokNew", SHIM)).certificates == (other,)


def test_on_an_encrypted_machine_only_the_shim_waits(root):
    installed(root)
    testkit.boot(root, "on", owner_keys=[BRAND])
    testkit.encrypt(root)
    run_release(root, 2, NEWER)
    assert "secure-boot update --confirm" in unit(root)
    assert versions(root) == ("16.1", "258")
    assert not (root / "done/release").exists()
    assert main(["update"], root) == 1
    assert main(["update", "--confirm"], root) == 0
    assert (versions(root), pcr7.at_risk(root)) == (("17", "258"), [])
    testkit.write(root, {"proc/sys/kernel/random/boot_id": b"second"})
    assert unit(root) == ""
    assert pcr7.at_risk(root) == ["STATE"]
    assert (root / "done/release").exists()


def test_a_shim_waits_until_it_would_not_revoke_the_fallback(root):
    installed(root)
    testkit.boot(root, "off", owner_keys=[])
    run_release(root, 2, replace(NEWER, shim=testkit.shim("17", "systemd-stub,2")), generation=2)
    assert "it would revoke os_1.efi" in unit(root)
    (root / "boot/EFI/Linux/os_1.efi").unlink()
    assert (unit(root), versions(root)) == ("", ("17", "258"))


@pytest.mark.parametrize("counter", ["+3", "+2-1", "+0-3"])
def test_a_release_on_trial_changes_nothing(root, counter):
    installed(root)
    testkit.boot(root, "off")
    run_release(root, 2, NEWER, counter)
    unit(root)
    assert main(["update"], root) == 1
    assert versions(root) == ("16.1", "257.1")


def test_an_owners_boot_loader_is_left_alone(root):
    installed(root)
    testkit.boot(root, "off")
    testkit.write(root / "boot", {PLACES.second: b"GRUB"})
    run_release(root, 2, NEWER)
    before = contents(root / "boot")
    assert (unit(root), contents(root / "boot")) == ("", before)


@pytest.mark.parametrize("seed", range(3))
def test_the_machine_boots_both_releases_after_any_update_and_power_cut(root, monkeypatch, seed):
    rng, write = random.Random(seed), host.replace_file
    installed(root)
    testkit.boot(root, "on", owner_keys=[BRAND])

    def check():
        now = Host.running(root)
        assert status.would_boot(now)
        level = sbat.level_of(io.BytesIO(now.esp.shim))
        for program in (now.esp.loader, *(path.read_bytes() for path in now.esp.ukis)):
            assert not sbat.revoked(io.BytesIO(program), level)
        return shim_version(now.esp.shim), loader_version(now.esp.loader)

    def write_or_cut(path, data):
        if rng.random() < 0.15:
            raise PowerCutError
        write(path, data)
        check()

    monkeypatch.setattr(host, "replace_file", write_or_cut)
    for number in range(2, 10):
        before, age = check(), rng.randint(1, 4)
        level = sbat.level_of(io.BytesIO(Host.running(root).esp.shim))
        generation = max(age, level.get("systemd-stub", 1))  # The agent refuses a lower one.
        signer = rng.choice((BRAND, BRAND, testkit.certificate("other")))
        shim = testkit.shim(f"2{age}", f"systemd-stub,{age}\nsystemd-boot,{age}")
        files = replace(FIRST, shim=shim, loader=testkit.loader(f"30{age}", signer, age))
        (root / f"boot/EFI/Linux/os_{number - 2}.efi").unlink(missing_ok=True)
        run_release(root, number, files, generation=generation)
        with suppress(PowerCutError):
            unit(root)
        assert min(map(debian_version.compare, check(), before)) >= 0


@pytest.mark.parametrize(
    ("state", "db", "signs_shim", "with_shim"),
    [
        ("on", [MICROSOFT], False, True),
        ("on", [MICROSOFT, BRAND], True, False),
        ("setup", [MICROSOFT], False, False),
        ("unsupported", [], False, False),
        ("unsupported", [], True, True),
    ],
)
def test_the_installer_chooses_a_chain_that_the_firmware_starts(
    root, state, db, signs_shim, with_shim
):
    testkit.boot(root, state, db)
    files = testkit.boot_files(signs_shim=signs_shim)
    (root / "uki").write_bytes(testkit.uki(files))
    assert install.main(["prepare", str(root / "uki"), str(root / "esp")], root) == 0
    assert (root / "esp" / PLACES.first).read_bytes() == (files.shim if with_shim else files.loader)


def test_the_installer_asks_the_firmware_only_at_the_end(root):
    firmware = testkit.boot(root, "setup", [])
    (root / "uki").write_bytes(testkit.uki(FIRST))
    for phase, entry in (("prepare", ""), ("finish", "secure-boot-keys-with-microsoft")):
        assert install.main([phase, str(root / "uki"), str(root / "esp"), "--enroll"], root) == 0
        assert firmware.read_text("LoaderEntryOneShot", LOADER) == entry


def test_an_owner_key_that_makes_an_addon_load_needs_consent(root, capsys):
    installed(root)
    firmware, other = testkit.boot(root, "on", owner_keys=[BRAND]), testkit.certificate("other")
    testkit.encrypt(root)
    ignored = testkit.program({".cmdline": b"nosmt"}, [other])
    testkit.write(root, {"boot/loader/addons/own.addon.efi": ignored, "other": other})
    arguments = ["enroll", "--certificate", str(root / "other")]
    assert main(arguments, root) == 1
    assert "would not unlock STATE" in capsys.readouterr().err
    assert not firmware.read("MokNew", SHIM)
    assert main([*arguments, "--confirm"], root) == 0
    assert not pcr7.at_risk(root)


@pytest.mark.parametrize("has_fallback", [True, False])
def test_a_change_ends_on_trial_unless_there_is_a_fallback(root, has_fallback):
    installed(root)
    testkit.boot(root, "off")
    testkit.encrypt(root)
    change.allow(root)
    run_release(root, 2, FIRST, "+2-1")
    if not has_fallback:
        (root / "boot/EFI/Linux/os_1.efi").unlink()
    testkit.write(root, {"proc/sys/kernel/random/boot_id": b"second"})
    unit(root)
    assert pcr7.at_risk(root) == ([] if has_fallback else ["STATE"])


def test_the_installer_does_not_lock_the_machine_that_it_runs_on(root, capsys):
    testkit.boot(root, "setup", [])
    testkit.encrypt(root)
    (root / "uki").write_bytes(testkit.uki(FIRST))
    arguments = ["prepare", str(root / "uki"), str(root / "esp"), "--enroll"]
    assert install.main(arguments, root) == 1
    assert "would not unlock STATE" in capsys.readouterr().err
    change.allow(root)
    assert install.main(arguments, root) == 0


def test_a_test_key_is_enrolled_only_in_a_virtual_machine(root, monkeypatch):
    testkit.boot(root, "setup")
    installed(root, files=replace(FIRST, test_key=True))
    machine = Host.running(root)
    monkeypatch.setattr(virtualization, "is_physical", lambda: False)
    assert enrollment.plan(machine).method
    monkeypatch.setattr(virtualization, "is_physical", lambda: True)
    with pytest.raises(ConfigError, match="test key"):
        enrollment.plan(machine)
