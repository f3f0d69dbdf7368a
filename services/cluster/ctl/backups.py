"""`fleetctl backup`: saving, scheduling and verifying backups. `restores` restores them.

A backup's manifest has a `seed`, with the cluster's name, its members and its CA.
"""

from __future__ import annotations

import getpass
import json
import os
import sys
from contextlib import AbstractContextManager, nullcontext
from dataclasses import replace
from pathlib import Path
from typing import IO

from services.cluster.ctl import arguments, local
from services.cluster.setup import calls
from services.cluster.setup.env_file import PASSPHRASE_FILE
from services.fleet.client.api import Client, Json
from services.fleet.client.errors import ApiError, FleetError
from services.fleet.client.options import numeric
from services.fleet.ctl.flags import Arguments, UsageError
from services.lib.cli.commands import Command, in_package
from services.lib.cli.flags import Flag
from services.lib.cli.values import boolean
from services.lib.text.sizes import megabytes
from services.lib.text.times import rfc3339

_DEFAULT_FILE = "defaults to the file `passphrase` beside your certificate"
_ENCRYPT = (
    Flag(
        "passphrase-file", f"Encrypt with the first line of this file; {_DEFAULT_FILE}", default=""
    ),
    Flag("no-encryption", "Leave the CA's key and all secrets readable in the backup", boolean),
)
_DECRYPT = Flag(
    "passphrase-file", f"File with the passphrase; {_DEFAULT_FILE}, or a prompt", default=""
)
GRACE = Flag(
    "worker-grace",
    "How long units stay assigned to workers that do not know the new address",
    default="15m",
)
COMMANDS = in_package(
    "services.cluster.ctl",
    Command(
        "drill",
        "FILE|-",
        "Prove that a backup can be restored, without starting a unit or changing anything",
        "restores:drill",
        (_DECRYPT,),
        standalone=True,
    ),
    Command(
        "restore",
        "FILE|-",
        "Bring the cluster back from a backup; run it as root on each new member",
        "restores:restore",
        (
            Flag(
                "members",
                "Comma-separated addresses of all new members; the first one restores the data",
                default="",
            ),
            _DECRYPT,
            Flag("force", "Set aside the etcd data that this machine has", boolean),
            GRACE,
        ),
        standalone=True,
    ),
    Command("run", "", "Make the next scheduled backup now", "backups:run"),
    Command(
        "save", "FILE", "Save etcd's data and the CA's key to a file", "backups:save", _ENCRYPT
    ),
    Command(
        "schedule",
        "/DIRECTORY|https://HOST/PATH|s3://BUCKET/PREFIX",
        "Let the members save backups regularly, and after each rotation of the CA",
        "backups:schedule",
        (
            Flag("every", "Time between two backups, such as 6h", default="24h"),
            Flag("keep", "Number of backups to keep", numeric(int), 7),
            *_ENCRYPT,
            Flag("credentials-file", "File with the destination's NAME=VALUE lines", default=""),
            Flag("off", "End the schedule, and keep its backups", boolean),
            Flag("resume", "Go on with the schedule that a restore has paused", boolean),
        ),
    ),
    Command(
        "status",
        "",
        "Show the schedule and the last backup; the exit status is 1 if the schedule fails",
        "backups:status",
        (Flag("json", "Print JSON", boolean),),
    ),
    Command(
        "verify",
        "FILE|-",
        "Check that a backup is intact, and describe it",
        "backups:verify",
        (_DECRYPT,),
        standalone=True,
    ),
)
_JOB_WAIT_S = 7200.0


def save(client: Client, flags: Arguments) -> int:
    from services.cluster.backup import saving

    name = arguments.expect(flags, "file")
    passphrase = _passphrase_to_encrypt(flags)
    path = Path(name).expanduser().resolve()
    if name == "-" or (path.exists() and not path.is_file()):
        raise UsageError(f"{name} is not a regular file", "a backup is read back to verify it")
    with local.reporting(f"save the backup {name}"):
        manifest = saving.save(flags.options, path, passphrase)
    size = megabytes(path.stat().st_size, ".2f")
    local.say(f"Saved and verified {name}, a backup of the cluster {manifest.seed.name} ({size})")
    _say_what_is_needed(flags)
    record = {"file": str(path), "ca": manifest.seed.ca_fingerprint, "encrypted": bool(passphrase)}
    try:
        calls.call(client, "POST", "backup/saved", record)
    except ApiError as error:
        print(f"WARNING: the cluster has not recorded it: {error.message}", file=sys.stderr)
    return 0


def schedule(client: Client, flags: Arguments) -> int:
    from services.cluster.backup import settings
    from services.cluster.backup.status import Schedule

    if flags.resume:
        if flags.off:
            raise UsageError("--resume cannot be used with --off")
        arguments.expect(flags)
        destination = calls.call(client, "POST", "backup/resume", {})["destination"]
        print(f"The members save backups to {destination} again, and replace the oldest there")
        return 0
    if flags.off:
        arguments.expect(flags)
        calls.call(client, "DELETE", "backup/schedule")
        print("The cluster makes no more scheduled backups")
        return 0
    destination = arguments.expect(flags, "destination")
    passphrase = _passphrase_to_encrypt(flags)
    with local.reporting("schedule backups"):
        credentials_text = (
            arguments.read_file(flags.credentials_file) if flags.credentials_file else ""
        )
        every = arguments.seconds(flags.every, "--every")
        new = Schedule(
            destination, every, flags.keep, passphrase, settings.parse_credentials(credentials_text)
        )
        new = replace(new, no_encryption=flags.no_encryption)
        settings.check(new)
    local.say("Making the first backup")
    result = _job(client, "PUT", "schedule", new.to_json())
    print(f"The members save one to {destination} every {flags.every}, and keep {flags.keep}")
    _say_what_is_needed(flags)
    if destination.startswith("/") and not result["mounted"]:
        print(
            f"WARNING: {destination} is on the disk of whichever member makes a backup, and is lost"
            " with it. Mount a network file system there, or use an https:// or s3:// destination.",
            file=sys.stderr,
        )
    return 0


def run(client: Client, flags: Arguments) -> int:
    arguments.expect(flags)
    _job(client, "POST", "run", {})
    return 0


def _job(client: Client, method: str, path: str, body: Json) -> Json:
    """Have a member make a backup, wait for it, and print and return the result."""
    try:
        result = client.call(method, f"cluster/backup/{path}", body, wait=_JOB_WAIT_S)
    except ApiError as error:
        raise calls.explained(error) from None
    local.say(f"The member {result['member']} has saved and verified {result['name']}")
    if result["warning"]:
        print(f"WARNING: {result['warning']}", file=sys.stderr)
    return result


def status(client: Client, flags: Arguments) -> int:
    arguments.expect(flags)
    report = calls.call(client, "GET", "backup")
    planned = report["schedule"]
    good = report["lastGood"]
    problem = report["problem"]
    # Some problems are only warnings, such as that the cluster has no backup yet.
    exit_status = 1 if problem and problem["failing"] else 0
    if flags.json:
        print(json.dumps(report, indent=2))
        return exit_status
    if planned:
        every = f"every {_interval(planned['everySeconds'])}"
        print(f"Schedule:     {every} to {planned['destination']}, keeping {planned['keep']}")
        print(f"Next backup:  {planned['next']}")
    else:
        print("Schedule:     none")
    if good:
        state = "encrypted" if good["encrypted"] else "NOT encrypted"
        print(f"Last backup:  {good['time']}, {good['destination']}, by {good['machine']}, {state}")
    else:
        print("Last backup:  none")
    if problem:
        print(f"Problem:      {problem['message']}\nhint: {problem['hint']}")
    return exit_status


def verify(flags: Arguments) -> int:
    from services.cluster.backup import archive

    name = arguments.expect(flags, "file")
    with local.reporting("verify the backup"), opened(name) as file:
        manifest, is_encrypted = archive.read(file, name, lambda: passphrase_of(flags, name))
    print(f"{name} is intact, and {'encrypted' if is_encrypted else 'NOT encrypted'}")
    print(f"Cluster:  {manifest.seed.name}\nTime:     {rfc3339(manifest.time)}")
    print(f"Members:  {', '.join(manifest.seed.members)}\nCA:       {manifest.seed.ca_fingerprint}")
    return 0


def opened(name: str) -> AbstractContextManager[IO[bytes]]:
    """Open a backup, or standard input for `-`. Raises OSError."""
    if name == "-":
        return nullcontext(sys.stdin.buffer)
    return Path(name).expanduser().open("rb")


def passphrase_of(flags: Arguments, name: str) -> str:
    """Return the passphrase of an encrypted backup. Raises FleetError."""
    if path := _passphrase_file(flags):
        return _first_line(path)
    if not sys.stdin.isatty():
        raise FleetError(f"{name} is encrypted", "pass --passphrase-file")
    return getpass.getpass(f"Passphrase of {name}: ")


def _passphrase_file(flags: Arguments) -> str:
    """Return the file that the flag names, or else the one among the credentials, or ""."""
    if flags.passphrase_file or not flags.options.cert_file:
        return str(flags.passphrase_file)
    path = Path(flags.options.cert_file).expanduser().with_name(PASSPHRASE_FILE)
    return str(path) if os.path.lexists(path) else ""


def _passphrase_to_encrypt(flags: Arguments) -> str:
    """Return the passphrase for new backups, or "" with `--no-encryption`. Raises FleetError."""
    if flags.no_encryption:
        if flags.passphrase_file:
            raise UsageError("--no-encryption cannot be used with --passphrase-file")
        return ""
    if not (path := _passphrase_file(flags)):
        # A passphrase that was made here would be missing from the owner's copy of the credentials.
        raise FleetError(
            "A backup has the CA's key, and there is no passphrase to encrypt it with",
            "use the credentials from `cluster init`, which include the file `passphrase`; or"
            " pass --passphrase-file, or --no-encryption",
        )
    return _first_line(path)


def _first_line(path: str) -> str:
    if not (line := arguments.read_file(path).partition("\n")[0].strip()):
        raise FleetError(f"The first line of {path} is empty")
    return line


def _say_what_is_needed(flags: Arguments) -> None:
    if flags.no_encryption:
        print("Anyone who reads a backup controls the cluster: keep it secret, outside the cluster")
    else:
        print(
            f"A restore needs a backup and {_passphrase_file(flags)}: keep both outside the cluster"
        )


def _interval(seconds: int) -> str:
    """Format seconds in the largest unit that divides them: 7200 is `2h`, and 5400 is `90m`."""
    units = (86400, "d"), (3600, "h"), (60, "m"), (1, "s")
    return next(f"{seconds // size}{unit}" for size, unit in units if seconds % size == 0)
