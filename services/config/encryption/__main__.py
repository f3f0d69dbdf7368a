"""`strakectl encryption`: show and change how STATE and additional disks are unlocked.

STATE is the partition that holds /etc, /var and /home. To *bind* a volume is to let the TPM, or
Tang servers on the network, unlock it at boot.
"""

from __future__ import annotations

import argparse
import getpass
import json
import os
import sys
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from services.config import commands
from services.config.encryption import change, recovery, volumes
from services.config.encryption.recovery import DataVolume
from services.config.encryption.state import State
from services.config.errors import ConfigError
from services.lib.cli.exits import report_errors
from services.lib.cli.table import table_row
from services.lib.disk import luks
from services.lib.secureboot import esp, pcr7

_BIND = "sudo strakectl encryption bind"
_METHODS = {
    "tpm": "TPM",
    "tang": "Tang binding",
    "key file": "key file",
    "passphrase": "passphrase",
}
_MAX_KEY_BYTES = 8 << 20
"""cryptsetup's own limit."""
_RETRY_S = 5
_ATTEMPTS_BEFORE_LOGIN = 3
_ATTEMPTS_PER_MESSAGE = 60


@report_errors(subject="STATE")
def main(arguments: Sequence[str]) -> int:
    """Run a command, and return the exit status."""
    options = _parser().parse_args(arguments or ["status"])
    if os.geteuid():
        raise ConfigError("this command requires root", "run it with sudo")
    _dispatch(options, State())
    return 0


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="strakectl encryption")
    commands = parser.add_subparsers(dest="command", required=True, metavar="COMMAND")
    status = commands.add_parser("status", help="show the encrypted volumes, and what unlocks them")
    status.add_argument("--json", action="store_true", help="print JSON")
    key = commands.add_parser("recovery-key", help="print the recovery key of STATE")
    key.add_argument("--renew", action="store_true", help="replace it with a new key first")
    bind = commands.add_parser("bind", help="bind STATE or a data disk to this TPM")
    summary = "a data disk to unlock, mount and bind with its recovery key (default: STATE)"
    bind.add_argument("name", nargs="?", metavar="VOLUME", help=summary)
    bind.add_argument(
        "--also",
        action="append",
        default=[],
        type=Path,
        metavar="CERTIFICATE",
        help="also trust the releases that this Secure Boot certificate (PEM) signs",
    )
    summary = "let the TPM accept a change of Secure Boot at the next boot, and bind again then"
    commands.add_parser("allow-change", help=summary)
    summary = "unlock a data disk until the next boot, with its recovery key or its Tang servers"
    unlock = commands.add_parser("open", help=summary)
    unlock.add_argument("name", metavar="VOLUME", help="its name in /etc/crypttab, or its device")
    unlock.add_argument("--ask", action="store_true", help="ask for a key instead of using Tang")
    for command in (bind, unlock):
        summary = "read the recovery key of VOLUME from this file instead of asking for it"
        command.add_argument("--key-file", type=Path, metavar="FILE", help=summary)
    return parser


def _dispatch(options: argparse.Namespace, state: State) -> None:
    match options.command:
        case "status":
            facts = status_of(state)
            print(json.dumps(facts, indent=1) if options.json else render(facts))
        case "recovery-key":
            if options.renew:
                state.renew_recovery_key()
            print(state.reveal_recovery_key())
        case "bind" if options.name:
            _bind_volume(options, state)
        case "bind":
            if options.key_file:
                raise ConfigError("--key-file needs a volume", "STATE's recovery key is stored")
            _bind_state(state, [_public_key(path) for path in options.also])
        case "allow-change":
            with pcr7.locked(state.root):
                text = change.describe(change.allow(state.root))
            print(text or "No volume depends on the state of Secure Boot.")
        case "open":
            _open_volume(options, state)


def _bind_volume(options: argparse.Namespace, state: State) -> None:
    if options.also:
        raise ConfigError("--also applies only to STATE", "leave out the volume")
    volume = recovery.find(options.name, state.root)
    volume.require_bindable()
    key = _recovery_key(volume, options.key_file)
    volume.bind(key)
    print(f"The {_METHODS[volume.method]} unlocks {volume.name} at every boot again.")
    _keep_consent(state.root)
    _open(volume, key)


def _open_volume(options: argparse.Namespace, state: State) -> None:
    volume = recovery.find(options.name, state.root)
    if _uses_tang(volume) and not (options.ask or options.key_file):
        _open_by_network(volume.name, volume.source)
    else:
        is_open = volume.state == "unlocked"
        _open(volume, b"" if is_open else _recovery_key(volume, options.key_file))


def status_of(state: State) -> dict[str, object]:
    """Return the facts that `status --json` prints."""
    others = [
        {
            "name": volume.name,
            "device": str(volume.device),
            "state": volume.state,
            "method": volume.method,
            "unlocks_at_boot": volume.unlocks_at_boot(),
        }
        for volume in recovery.listed(state.root)
    ]
    if (device := state.partition) is None:
        return {"encrypted": False, "volumes": others}
    files = esp.running_boot_files(state.root)
    return {
        "encrypted": True,
        "test_key": bool(files and files.test_key),
        "device": str(device),
        "unlocked_by": "recovery key" if state.key_was_typed else "tpm",
        "needs_binding": state.was_recovered,
        "recovery_key": bool(luks.tokens(device, luks.RECOVERY_TOKEN)),
        "policy_keys": list(dict.fromkeys(luks.policy_keys(device))),
        "change_allowed": pcr7.read(state.root) is not None,
        "volumes": others,
    }


def render(facts: dict[str, Any]) -> str:
    """Format the status as text."""
    return "\n\n".join((_render_state(facts), *map(_render_volume, facts["volumes"])))


def _render_state(facts: dict[str, Any]) -> str:
    if not facts["encrypted"]:
        return "STATE is not encrypted."
    keys = facts["policy_keys"]
    # A binding without a policy key is one that the owner has made by hand.
    bindings = [f"PCR 7, and PCR 11 signed by {key[:16]}" if key else "your own" for key in keys]
    typed = "a typed key; " + (
        f"to boot unattended again: {_BIND}" if facts["needs_binding"] else "bound again since"
    )
    rows = [
        ("Unlocked by", "the TPM" if facts["unlocked_by"] == "tpm" else typed),
        *(("TPM binding", text) for text in bindings or ["none"]),
    ]
    if facts["change_allowed"]:
        rows.append(("Until reboot", "also without PCR 7, to allow a change"))
    rows.append(("Recovery key", "enrolled" if facts["recovery_key"] else "none"))
    if facts["test_key"]:
        rows.append(("Warning", "this release has a test key, so anybody can make the TPM unlock"))
    lines = (table_row((f"{name}:", value), (13,), gap=1) for name, value in rows)
    return "\n".join((f"STATE ({facts['device']}) is encrypted with LUKS2.", *lines))


def _render_volume(facts: dict[str, Any]) -> str:
    name = facts["name"]
    method = _METHODS[facts["method"]]
    lines = [f"{name} ({facts['device']}) is {facts['state']}."]
    if facts["unlocks_at_boot"] is False:
        lines += [f"At boot:      the {method} does not unlock it", f"Next step:    {_BIND} {name}"]
    else:
        lines.append(f"At boot:      the {method} unlocks it")
    return "\n".join(lines)


def _bind_state(state: State, other_keys: list[bytes]) -> None:
    """Bind STATE. Even if that fails, warn of other volumes that the TPM no longer unlocks."""
    try:
        state.bind(other_keys)
        print("STATE is bound to this TPM and to the present Secure Boot state.", flush=True)
        _keep_consent(state.root)
    finally:
        for volume in recovery.listed(state.root):
            if volume.method == "tpm" and volume.unlocks_at_boot() is False:
                print(
                    f"warning: this TPM does not unlock {volume.name} ({volume.device}), which is"
                    f" {volume.state}",
                    f"hint: bind it with its own recovery key: {_BIND} {volume.name}",
                    sep="\n",
                    file=sys.stderr,
                )
            elif volume.state != "unlocked":
                print(f"warning: {volume.name} is {volume.state}", file=sys.stderr)


def _keep_consent(root: Path) -> None:
    """Repeat an `allow-change` of this boot, because a new binding removes its temporary slots."""
    if (consent := pcr7.read(root)) and consent.boot == pcr7.boot_id(root):
        with pcr7.locked(root):
            print(change.describe(change.allow(root)))


def _uses_tang(volume: DataVolume) -> bool:
    """Return whether Tang unlocks a volume. For a missing disk, only crypttab can tell."""
    return volume.method == "tang" or (volume.state == "missing" and "_netdev" in volume.options)


def _recovery_key(volume: DataVolume, file: Path | None) -> bytes:
    if file is not None and str(file) != "-":
        with file.open("rb") as stream:
            return volume.accepted_key(stream.read(_MAX_KEY_BYTES))
    if not sys.stdin.isatty():
        return volume.accepted_key(sys.stdin.buffer.read(_MAX_KEY_BYTES))
    try:
        return volume.accepted_key(getpass.getpass(f"Recovery key of {volume.name}: ").encode())
    except EOFError:
        return volume.accepted_key(b"")


def _open(volume: DataVolume, key: bytes) -> None:
    was_locked = volume.state == "locked"
    paths = volume.open(key)
    mounted = f", and mounted on {', '.join(paths)}" if paths else ""
    print(f"{volume.name} is unlocked{mounted}.")
    if was_locked and paths:
        print("Start the services and containers that need it, or reboot.")


def _public_key(certificate: Path) -> bytes:
    try:
        return commands.run("openssl", "x509", "-noout", "-pubkey", stdin=certificate.read_bytes())
    except ConfigError as error:
        raise ConfigError(f"{certificate} is not a certificate", "expected PEM") from error


def _open_by_network(name: str, device: str) -> None:
    """Open a volume. Its servers may boot later than this machine, so there is no time limit."""
    failures = 0
    while not volumes.is_open(name):
        try:
            key = volumes.network_key(device)
        except volumes.UnavailableError as error:
            failures += 1
            if failures % _ATTEMPTS_PER_MESSAGE == 1:
                print(f"waiting to unlock {name}: {error.message}", file=sys.stderr)
            # /run/nologin bars logins until the remote file systems, such as this one, are mounted.
            if failures == _ATTEMPTS_BEFORE_LOGIN:
                Path("/run/nologin").unlink(missing_ok=True)
                print(f"Logins are allowed while {name} is locked.", file=sys.stderr)
            time.sleep(_RETRY_S)
        else:
            commands.run("cryptsetup", "open", "--key-file=-", device, name, stdin=key)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
