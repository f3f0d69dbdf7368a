"""The shell file that points fleetctl and etcdctl at a cluster, with the credentials beside it."""

from __future__ import annotations

import json
import re
import secrets
import shlex
from collections.abc import Sequence
from pathlib import Path

from services.lib import files
from services.lib.errors import StrakeError
from services.lib.machine.identity import API_PORT, CLIENT_PORT, PEER_PORT
from services.lib.text import textfile

CA_FILE, CERTIFICATE_FILE, KEY_FILE, ENV_FILE = "ca.crt", "admin.crt", "admin.key", "env"
PASSPHRASE_FILE = "passphrase"
"""The passphrase of the cluster's backups. fleetctl looks for it beside the certificate."""

_ENV = """\
# Source this file to use fleetctl and etcdctl with the cluster {name}.
cluster_dir=$(dirname -- "${{BASH_SOURCE:-$0}}")
for cluster_dir in "$cluster_dir" {directory} {relative} .; do
    grep -qs {marker} "$cluster_dir/{env}" && break
done
cluster_dir=$(CDPATH='' cd -- "$cluster_dir" >/dev/null && pwd)
{members}
cluster_urls() {{
    echo "$cluster_members" | sed "s|[^,][^,]*|https://&:$1|g"
}}
export FLEETCTL_ENDPOINT="$(cluster_urls {api_port})"
export FLEETCTL_CA_FILE="$cluster_dir/{ca}"
export FLEETCTL_CERT_FILE="$cluster_dir/{person}.crt"
export FLEETCTL_KEY_FILE="$cluster_dir/{person}.key"
export ETCDCTL_ENDPOINTS="$(cluster_urls {client_port})"
export ETCDCTL_CACERT="$FLEETCTL_CA_FILE"
export ETCDCTL_CERT="$FLEETCTL_CERT_FILE"
export ETCDCTL_KEY="$FLEETCTL_KEY_FILE"
unset -f cluster_urls
unset cluster_dir cluster_members
"""
_LISTED = """\
# `fleetctl member refresh` updates this list.
cluster_members={members}"""
_DISCOVERED = """\
# The members are saved in the file `members`. `fleetctl member refresh` updates it.
cluster_members=$(echo {request} | curl -gfsL -m 5 -K - | tr , '\\n' |
    sed -n 's|.*=https://\\(.*\\):{peer_port}".*|\\1|p' | paste -sd, -)
[ -z "$cluster_members" ] || grep -qsxF "$cluster_members" "$cluster_dir/.discovered" ||
    echo "$cluster_members" | tee "$cluster_dir/.discovered" >"$cluster_dir/members"
cluster_members=$(cat "$cluster_dir/members" 2>/dev/null || true)
[ -n "$cluster_members" ] || echo 'No member is known yet: source this file again later.' >&2
cluster_members=${{cluster_members:-no-member-known.invalid}}"""
"""The lines that ask a discovery service for the members, each time that the file is sourced.

The answer is saved in the file `members`, which is also used while the service is down.
`.discovered` keeps the last answer, and `members` is overwritten only when the answer changes. So
the user's own edit of `members` lasts until then.
"""


def render(
    name: str,
    directory: Path,
    ca_fingerprint: str,
    members: Sequence[str],
    discovery: str = "",
    person: str = "admin",
) -> str:
    """Return the file for a directory that has `ca.crt`, `PERSON.crt` and `PERSON.key`.

    Not every shell tells a sourced file its path, and the directory may have been moved. So the
    file tries the likely directories, and takes the first whose file `env` contains the start of
    `ca_fingerprint`. The file itself does, because that text is part of its `grep` command.

    With the URL `discovery`, the file asks that discovery service instead of listing `members`.
    """
    if discovery:
        request = shlex.quote(f"url = {json.dumps(discovery)}")
        listed = _DISCOVERED.format(request=request, peer_port=PEER_PORT)
    else:
        listed = _LISTED.format(members=shlex.quote(_hosts(members)))
    return _ENV.format(
        name=name,
        directory=shlex.quote(str(directory.absolute())),
        relative=shlex.quote(f"./{directory.name}"),
        marker=ca_fingerprint[:16],
        members=listed,
        api_port=API_PORT,
        client_port=CLIENT_PORT,
        env=ENV_FILE,
        ca=CA_FILE,
        person=person,
    )


def new_passphrase() -> str:
    """Return the contents for `PASSPHRASE_FILE`."""
    return secrets.token_urlsafe(24) + "\n"


def set_members(path: Path, members: Sequence[str]) -> None:
    """Replace the members in such a file, and keep all else. Raises StrakeError or OSError."""
    text, line = textfile.read(path), f"cluster_members={shlex.quote(_hosts(members))}"
    # A discovery service lists only the members with which the cluster started. So if the file has
    # the block `_DISCOVERED`, that whole block is replaced with a fixed list.
    discovered = r"^# The members are saved in the file .*?no-member-known\.invalid\}$"
    listed = _LISTED.format(members=shlex.quote(_hosts(members)))
    new, count = re.subn(discovered, lambda _: listed, text, count=1, flags=re.M | re.S)
    if not count:
        new, count = re.subn(r"^cluster_members=.*$", lambda _: line, text, count=1, flags=re.M)
    if not count:
        raise StrakeError(f"{path} has no list of members", f"they are {', '.join(members)}")
    files.write(path.resolve(), new.encode(), mode=path.stat().st_mode & 0o777)


def _hosts(members: Sequence[str]) -> str:
    return ",".join(f"[{host}]" if ":" in host else host for host in members)
