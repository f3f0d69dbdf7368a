"""The shell file that points fleetctl and etcdctl at a cluster, with the credentials beside it.

The file finds its own directory, sets `cluster_members`, and exports the programs' variables. It
gets the members in one of two ways: from a list in the file, or from a discovery service.
"""

from __future__ import annotations

import json
import secrets
import shlex
from collections.abc import Sequence
from pathlib import Path

from services.lib import files
from services.lib.errors import StrakeError
from services.lib.machine.identity import API_PORT, CLIENT_PORT, PEER_PORT
from services.lib.text import textfile

CA_FILE = "ca.crt"
CERTIFICATE_FILE = "admin.crt"
KEY_FILE = "admin.key"
ENV_FILE = "env"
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
"""The whole file.

Not every shell tells a sourced file its path, and the directory may have been moved. So the loop
tries the likely directories for an `env` that contains `marker`, the start of the CA's fingerprint.
This file contains it in the loop's own `grep` command, and so finds itself.
"""
_LIST_COMMENT = "# `fleetctl member refresh` updates this list."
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

The URL is a credential, so curl reads it from standard input and not from its command line.
"""
_ASSIGNMENT = "cluster_members="
_FIRST_OF_DISCOVERY = "cluster_members=$(echo "
_LAST_OF_DISCOVERY = "cluster_members=${cluster_members:-"
"""How the first and the last command of `_DISCOVERED` begin, in the files of every release."""


def render(
    name: str,
    directory: Path,
    ca_fingerprint: str,
    members: Sequence[str],
    discovery: str = "",
    person: str = "admin",
) -> str:
    """Return the file for a directory that has `ca.crt`, `PERSON.crt` and `PERSON.key`.

    With the URL `discovery`, the file asks that discovery service instead of listing `members`.
    """
    if discovery:
        request = shlex.quote(f"url = {json.dumps(discovery)}")
        members_lines = _DISCOVERED.format(request=request, peer_port=PEER_PORT)
    else:
        members_lines = f"{_LIST_COMMENT}\n{_assignment(members)}"
    return _ENV.format(
        name=name,
        directory=shlex.quote(str(directory.absolute())),
        relative=shlex.quote(f"./{directory.name}"),
        marker=ca_fingerprint[:16],
        members=members_lines,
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
    lines = textfile.read(path).split("\n")
    if discovery := _discovery_lines(lines):
        # A discovery service knows only the first members, so it is not asked again.
        lines[discovery] = [_LIST_COMMENT, _assignment(members)]
    elif (listed := _index_of(_ASSIGNMENT, lines)) is not None:
        lines[listed] = _assignment(members)
    else:
        raise StrakeError(f"{path} has no list of members", f"they are {', '.join(members)}")
    files.write(path.resolve(), "\n".join(lines).encode(), mode=path.stat().st_mode & 0o777)


def _discovery_lines(lines: Sequence[str]) -> slice | None:
    """Return the place of the commands of `_DISCOVERED`, and of the comment before them."""
    first = _index_of(_FIRST_OF_DISCOVERY, lines)
    last = _index_of(_LAST_OF_DISCOVERY, lines)
    if first is None or last is None or last < first:
        return None
    has_comment = first > 0 and lines[first - 1].startswith("#")
    return slice(first - 1 if has_comment else first, last + 1)


def _index_of(prefix: str, lines: Sequence[str]) -> int | None:
    return next((index for index, line in enumerate(lines) if line.startswith(prefix)), None)


def _assignment(members: Sequence[str]) -> str:
    hosts = ",".join(f"[{host}]" if ":" in host else host for host in members)
    return _ASSIGNMENT + shlex.quote(hosts)
