"""`strakectl secure-boot`: show the state, enroll the key, and update the shim and the loader."""

from __future__ import annotations

import argparse
import json
import os
import shlex
import sys
from collections.abc import Sequence
from pathlib import Path

from services.config.encryption import change
from services.config.errors import ConfigError
from services.config.secureboot import enrollment, status, updates
from services.config.secureboot.host import Host
from services.lib.cli.exits import report_errors
from services.lib.secureboot import pcr7
from services.lib.secureboot.firmware import Firmware
from services.lib.text import textfile

_MAX_CERTIFICATE_BYTES = 16 << 10


@report_errors()
def main(arguments: Sequence[str], root: Path = Path("/")) -> int:
    """Run a command, and return the exit status."""
    words = list(arguments)
    if words in ([], ["--json"]):
        words.insert(0, "status")
    options = _parser().parse_args(words)
    if root == Path("/") and os.geteuid():
        raise ConfigError("this command requires root", "run it with sudo")
    if options.command == "status":
        facts = status.collect(root)
        print(json.dumps(facts, indent=1) if options.json else status.render(facts))
        return 0
    with pcr7.locked(root):
        if options.command == "update":
            return _update(_host(root), is_confirmed=options.confirm)
        if options.command == "cancel":
            was_pending = enrollment.cancel(Firmware(root))
            print("The enrollment is cancelled." if was_pending else "No enrollment is pending.")
        else:
            again = shlex.join(("sudo", "strakectl", "secure-boot", *words, "--confirm"))
            _enroll(_host(root), options, again)
    return 0


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="strakectl secure-boot")
    commands = parser.add_subparsers(dest="command", required=True, metavar="COMMAND")
    shown = commands.add_parser("status", help="show the state of Secure Boot, and the next step")
    shown.add_argument("--json", action="store_true", help="print JSON")
    enroll = commands.add_parser("enroll", help="make the firmware trust the key at the next boot")
    enroll.add_argument(
        "--certificate",
        type=Path,
        metavar="FILE",
        help="enroll this certificate (PEM or DER) as a machine owner key, and not the brand's",
    )
    enroll.add_argument(
        "--without-microsoft",
        action="store_true",
        help="in setup mode, leave out Microsoft's certificates; cards that need them stop working",
    )
    commands.add_parser("cancel", help="withdraw an enrollment that waits for the next boot")
    update = commands.add_parser("update", help="install the release's shim and boot loader")
    for command in (enroll, update):
        summary = "on an encrypted machine, let the TPM accept the change at the next boot"
        command.add_argument("--confirm", action="store_true", help=summary)
    return parser


def _host(root: Path) -> Host:
    if host := Host.running(root):
        return host
    raise ConfigError(
        "this system was not booted from a disk",
        "install it, and enroll the key for the new disk",
        command="sudo coreos-install -s -d DEVICE",
    )


def _enroll(host: Host, options: argparse.Namespace, again: str) -> None:
    """Prepare an enrollment. `again` is the command that repeats this one with `--confirm`."""
    certificate = _read_certificate(options.certificate) if options.certificate else None
    plan = enrollment.plan(host, certificate, with_microsoft=not options.without_microsoft)
    is_on = host.firmware.state == "on"
    # A change of the TPM's PCR 7 could lock an encrypted volume, so it needs the owner's consent.
    if enrollment.is_measured(host, plan):
        if options.confirm:
            _allow(host)
        pcr7.require_consent(host.root, "the enrollment", command=again)
        # A consent ends after the boot that it names. One from an earlier boot has to last longer.
        if consent := pcr7.read(host.root):
            pcr7.write(host.root, consent._replace(boot=pcr7.boot_id(host.root)))
    host.write(plan.files)
    for warning in status.warnings(host):
        print(f"warning: {warning}", file=sys.stderr)
    if plan.method:
        print(enrollment.request(host.firmware, plan))
        return
    print(f"{status.common_name(plan.certificate)} is enrolled already.")
    if not is_on:
        print(f"Next step: {status.turn_on(pcr7.at_risk(host.root))}")


def _update(host: Host, *, is_confirmed: bool) -> int:
    # Renew an existing consent to a change of PCR 7, or give one if the update waits for it.
    if pcr7.read(host.root) or (is_confirmed and updates.plan(host).needs_consent):
        _allow(host)
    plan = updates.apply(host)
    for name in plan.ready:
        print(f"{name} is installed, and is used from the next boot on.")
    for problem in plan.waiting:
        print(ConfigError(problem.message, problem.hint).render(), file=sys.stderr)
    if host.esp.chain == "other":
        print("The boot loader is your own, and is left as it is.")
    elif not (plan.ready or plan.waiting):
        print("The boot chain is up to date.")
    return 1 if plan.waiting else 0


def _allow(host: Host) -> None:
    if text := change.describe(change.allow(host.root)):
        print(text)


def _read_certificate(path: Path) -> bytes:
    """Return the one certificate in a file, in DER."""
    # Imported lazily: the cryptography library is large, and only this option needs it.
    from cryptography import x509
    from cryptography.hazmat.primitives.serialization import Encoding

    with path.open("rb") as file:
        data = file.read(_MAX_CERTIFICATE_BYTES + 1)
    if len(data) > _MAX_CERTIFICATE_BYTES:
        raise ConfigError(f"{path} is not a certificate: it has more than 16 KiB")
    try:
        if data.startswith(b"\x30"):  # DER begins with the tag of a SEQUENCE
            found = [x509.load_der_x509_certificate(data)]
        else:
            lines = (line.strip() for line in textfile.read(path, ConfigError).splitlines())
            found = x509.load_pem_x509_certificates("\n".join(lines).encode())
    except ValueError as error:
        raise ConfigError(f"{path} is not a certificate", "expected PEM or DER") from error
    if len(found) > 1:
        raise ConfigError(f"{path} has {len(found)} certificates", "enroll them one by one")
    return found[0].public_bytes(Encoding.DER)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
