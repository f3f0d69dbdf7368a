"""`fleetctl user`: the certificates with which people use a secure cluster."""

from __future__ import annotations

import shutil
import sys
from pathlib import Path
from urllib.parse import quote

from services.cluster.ctl import arguments
from services.fleet.client.api import Client
from services.fleet.client.errors import FleetError
from services.fleet.ctl.command_table import JSON, NO_LEGEND
from services.fleet.ctl.flags import Arguments, UsageError
from services.lib import files
from services.lib.cli.commands import Command, in_package
from services.lib.cli.flags import Flag
from services.lib.errors import StrakeError
from services.lib.text.times import rfc3339

COMMANDS = in_package(
    "services.cluster.ctl",
    Command(
        "add",
        "NAME",
        "Create a key and a certificate for a person, in a new directory",
        "users:add",
        (
            Flag("role", "viewer, operator or admin", default=""),
            Flag(
                "ttl", "Time until the access ends, such as 8h or 30d; 0 means never", default="0"
            ),
            Flag("output", "Directory to create; defaults to NAME", default=""),
        ),
    ),
    Command("list", "", "List the people and their roles", "users:show", (NO_LEGEND, JSON)),
    Command(
        "renew",
        "",
        "Renew your own certificate and update your CA file",
        "users:renew",
        standalone=True,
    ),
    Command("revoke", "NAME", "End a person's access", "users:revoke"),
)


def add(client: Client, flags: Arguments) -> int:
    """Create credentials for a person, in a new directory.

    The private key is made here, and is written before the cluster is asked. So a directory that
    cannot be written leaves no user behind whose key is lost.

    The name `root` is that of the cluster's first administrator. It needs no --role, and its files
    are admin.key and admin.crt. Those of anybody else are user.key and user.crt.
    """
    from services.cluster.ca import proof
    from services.cluster.setup import creation, env_file
    from services.lib.certificates import pki

    name = arguments.expect(flags, "name")
    role = flags.role or ("admin" if name == "root" else "")
    if not role:
        raise UsageError("--role is required: viewer, operator or admin")
    directory = Path(flags.output or name).expanduser()
    stem = "admin" if name == "root" else "user"
    if directory.exists():
        raise FleetError(f"{directory} already exists", "name another directory with --output")
    key = pki.new_key()
    ttl = arguments.seconds(flags.ttl, "--ttl")
    digest = proof.digest(key.encode())
    request = {"role": role, "ttl": ttl, "publicKey": pki.public_key(key), "proofDigest": digest}
    try:
        creation.write(directory, {f"{stem}.key": key, ".gitignore": "*\n"})
    except StrakeError as error:
        raise FleetError(error.message, error.hint) from error
    try:
        new = arguments.call(client, "PUT", f"users/{quote(name, safe='')}", request)
        # A sourced shell file cannot always learn its own path. So `env` tries some directories,
        # and takes the first whose `env` contains a certain text. `render` normally gets the CA's
        # fingerprint as that text, but Alice's `env` would then accept Bob's directory too. The
        # digest of the key is different for each person.
        env = env_file.render(new["cluster"], directory, digest, new["members"], person=stem)
        contents = {
            f"{stem}.crt": new["certificate"],
            env_file.CA_FILE: new["ca"],
            env_file.ENV_FILE: env,
        }
        for file, text in contents.items():
            files.write(directory / file, text.encode(errors="surrogateescape"), mode=0o600)
    except OSError as error:
        shutil.rmtree(directory)
        hint = f"run `fleetctl user revoke {name}`, and choose another name"
        raise FleetError(f"Cannot write to {directory}: {error.strerror}", hint) from error
    except BaseException:
        shutil.rmtree(directory)
        raise
    print(f"User {name} has the role {role}, with a certificate until {new['expires']}")
    print(f"To use it, run: . {directory.absolute() / env_file.ENV_FILE}")
    if new["earlierCertificateValid"]:
        note = f"The earlier certificate of {name} works until it expires or the CA is rotated"
        print(note, file=sys.stderr)
    return 0


def show(client: Client, flags: Arguments) -> int:
    arguments.expect(flags)
    users = arguments.call(client, "GET", "users")["users"]
    rows = [[user["name"], user["role"], user["state"], user["expires"]] for user in users]
    return arguments.print_list(flags, users, "NAME ROLE STATE EXPIRES", rows)


def renew(flags: Arguments) -> int:
    from services.cluster.ctl import credentials

    arguments.expect(flags)
    if not (name := credentials.user_name(flags)):
        raise FleetError(
            "fleetctl is not using a person's certificate",
            "source the file `env` of your credentials; machines renew theirs by themselves",
        )
    until = rfc3339(credentials.renew(flags))
    print(f"The certificate of {name} in {flags.options.cert_file} is valid until {until}")
    return 0


def revoke(client: Client, flags: Arguments) -> int:
    name = arguments.expect(flags, "name")
    arguments.call(client, "DELETE", f"users/{quote(name, safe='')}")
    print(f"User {name} revoked")
    return 0
