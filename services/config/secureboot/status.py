"""The state of Secure Boot, and the owner's next step.

The *shim* is the program that the firmware may start before the boot loader. A key is trusted if it
is in the firmware's list `db`, or is a machine owner key (MOK) of the shim.
"""

from __future__ import annotations

from pathlib import Path
from typing import Any

from services.config.secureboot import enrollment, updates
from services.config.secureboot.host import Host
from services.lib.certificates import der
from services.lib.cli.table import table_row
from services.lib.secureboot import pcr7
from services.lib.secureboot.esp import loader_version, shim_version
from services.lib.secureboot.firmware import LOADER, SHIM, Firmware
from services.lib.text.controls import drop_unprintable

ENROLL = "sudo strakectl secure-boot enroll"
_STATES = {
    "on": "on",
    "off": "off",
    "setup": "off; the firmware is in setup mode",
    "unsupported": "not supported by this firmware",
}
_TRUST = {"db": "in the firmware's db", "mok": "a machine owner key", None: "not enrolled"}
_COMMON_NAME = bytes.fromhex("550403")
"""The object identifier 2.5.4.3, in DER."""
_SUBJECT_FIELD = 4


def collect(root: Path) -> dict[str, Any]:
    """Return the facts that `status --json` prints."""
    firmware = Firmware(root)
    host = Host.running(root)
    facts: dict[str, Any] = {
        "state": firmware.state,
        "pending_enrollment": enrollment.pending(firmware),
        "sbat_level": firmware.sbat_level or None,
        "bound_volumes": pcr7.at_risk(root),
        "change_allowed": pcr7.read(root) is not None,
        **dict.fromkeys(("chain", "shim", "loader", "key")),
        "updates": [],
        "warnings": [],
    }
    plan = updates.plan(host) if host else updates.Plan()
    if host:
        certificate = host.files.certificate
        facts |= {
            "chain": host.esp.chain,
            "shim": shim_version(host.esp.shim) or None,
            "loader": loader_version(host.esp.loader) or None,
            "key": {
                "name": common_name(certificate),
                "sha1": enrollment.fingerprint(certificate),
                "enrolled": firmware.where(certificate),
                "test_key": host.files.test_key,
            },
            "updates": [f"{name} can be installed" for name in plan.ready]
            + [problem.message for problem in plan.waiting],
            "warnings": warnings(host),
        }
    return facts | {"next_step": _next_step(firmware, host, plan, facts["bound_volumes"])}


def render(facts: dict[str, Any]) -> str:
    """Format the status as text."""
    rows = [("Secure Boot", _STATES[facts["state"]])]
    if key := facts["key"]:
        shim = f"shim {facts['shim']}, then " if facts["shim"] else ""
        chain = f"{shim}systemd-boot {facts['loader']}"
        rows.append(("Boot chain", "your own" if facts["chain"] == "other" else chain))
        rows.append(("Key", f"{key['name']}: {_TRUST[key['enrolled']]}"))
        rows.append(("Fingerprint", key["sha1"]))
    if facts["change_allowed"]:
        rows.append(("Encryption", "allows a change of Secure Boot at the next boot"))
    elif facts["bound_volumes"]:
        rows.append(("Encryption", f"{', '.join(facts['bound_volumes'])}: bound to this state"))
    rows += [("Update", text) for text in facts["updates"]]
    rows += [("Warning", text) for text in facts["warnings"]]
    rows.append(("Next step", facts["next_step"] or "none"))
    return "\n".join(table_row((f"{name}:", value), (13,), gap=1) for name, value in rows)


def warnings(host: Host) -> list[str]:
    """Return what makes Secure Boot worth less than it seems, or what it would take away."""
    firmware = host.firmware
    found = []
    if host.files.test_key:
        found.append("this release is signed with a test key, with which anybody can sign")
    if firmware.read("MokSBStateRT", SHIM) == b"\1":
        found.append("the shim's validation is disabled, so it starts any program")
    if firmware.state == "unsupported":
        return found
    started = firmware.read_text("LoaderImageIdentifier", LOADER).replace("\\", "/").lower()
    if started == f"/{host.esp.places.loader}".lower():
        found.append(f"the firmware's boot entry bypasses {host.esp.places.first}, and any shim")
    for addon in host.esp.addons:
        with addon.open("rb") as image:
            if not firmware.accepts(image, by_shim=bool(host.esp.shim)):
                found.append(f"with Secure Boot on, the kernel arguments in {addon} are ignored")
    return found


def turn_on(volumes: list[str]) -> str:
    """Return the step after the enrollment. `volumes` are those that a change would lock."""
    first = f"run `{pcr7.ALLOW}`, and then " if volumes else ""
    return f"{first}turn Secure Boot on in the firmware's setup: {enrollment.FIRMWARE_SETUP}"


def would_boot(host: Host) -> bool:
    """Return whether the firmware trusts the whole chain on the ESP."""
    shim = host.esp.shim
    with host.uki.open("rb") as uki:
        return (
            (not shim or host.accepts(shim, by_shim=False))
            and host.accepts(host.esp.loader, by_shim=bool(shim))
            and host.firmware.accepts(uki, by_shim=bool(shim))
        )


def common_name(certificate: bytes) -> str:
    """Return the name of a DER certificate's subject."""
    subject = der.certificate_fields(certificate)[_SUBJECT_FIELD]
    # The subject is a list of sets of attributes, each a pair of an object identifier and a value.
    for _, attributes in der.elements(subject):
        first_attribute = der.split(attributes)[0]
        (_, kind), (_, value) = der.elements(first_attribute)[:2]
        if kind == _COMMON_NAME:
            return drop_unprintable(value.decode(errors="replace"))
    return "unnamed"


def _next_step(
    firmware: Firmware, host: Host | None, plan: updates.Plan, volumes: list[str]
) -> str | None:
    state = firmware.state
    if state == "unsupported":
        return None
    if method := enrollment.pending(firmware):
        return "reboot" + (", and confirm the key at the console" if method == "mok" else "")
    if host is None:
        option = "" if state == "on" else " -s"
        return f"install the system: sudo coreos-install{option} -d DEVICE"
    if state == "on":
        return _next_update(plan)
    if not host.is_signed:
        return "this build is not signed: update to a release that was cut"
    if state == "off" and would_boot(host):
        return turn_on(volumes)
    return f"{ENROLL} --confirm" if volumes else ENROLL


def _next_update(plan: updates.Plan) -> str | None:
    if plan.ready:
        return "sudo strakectl secure-boot update"
    return plan.waiting[0].hint if plan.waiting else None
