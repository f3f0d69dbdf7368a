"""The provisioning configs of members and workers, as text.

A config only writes the seed and starts the units, so owners can add their own entries to it.
"""

from __future__ import annotations

import json
import textwrap
from collections.abc import Sequence

from services.cluster.ca.seed import DIRECTORY, MEMBER_FILE, WORKER_FILE, MemberSeed

_CLOUD_CONFIG = """\
#cloud-config
# {note}
{keys}write_files:
- path: {path}
  permissions: "0600"
  content: |
{seed}coreos:
  units:
{units}"""

# The `flatcar` variant is the same for every brand, and upstream's Butane converts it too.
_BUTANE = """\
# {note}
variant: flatcar
version: 1.1.0
{keys}storage:
  files:
  - path: {path}
    mode: 0600
    overwrite: true
    contents:
      inline: |
{seed}systemd:
  units:
{units}"""


def member_config(
    seed: MemberSeed, ssh_keys: Sequence[str] = (), network: bool = True, *, butane: bool = False
) -> str:
    """Return the config for all members. `network` is whether it starts flanneld."""
    note = "Keep this file secret: it contains the key of the cluster's CA."
    # etcd2.service is an alias of etcd.service. The cloud-config uses that name, to match the
    # section `coreos.etcd2`, which owners may add to it.
    services = ("etcd" if butane else "etcd2", "fleet")
    return _config(note, MEMBER_FILE, seed.encode(), services, ssh_keys, network, butane)


def worker_config(
    token: str, ssh_keys: Sequence[str] = (), network: bool = True, *, butane: bool = False
) -> str:
    """Return the config for all workers that join with a token."""
    note = "Keep this file secret: it contains a join token."
    return _config(note, WORKER_FILE, f"{token}\n", ("fleet",), ssh_keys, network, butane)


def _config(
    note: str,
    file: str,
    seed: str,
    services: Sequence[str],
    ssh_keys: Sequence[str],
    network: bool,
    butane: bool,
) -> str:
    action = "enabled: true" if butane else "command: start"
    names = (*services, "flanneld") if network else services
    units = "".join(f"  - name: {name}.service\n    {action}\n" for name in names)
    keys = "".join(f"- {json.dumps(key, ensure_ascii=False)}\n" for key in ssh_keys)
    if keys:
        keys = f"ssh_authorized_keys:\n{keys}"
    if butane and keys:
        keys = f"passwd:\n  users:\n  - name: core\n{textwrap.indent(keys, ' ' * 4)}"
    seed = textwrap.indent(seed, " " * (8 if butane else 4))
    template = _BUTANE if butane else _CLOUD_CONFIG
    return template.format(note=note, keys=keys, path=DIRECTORY / file, seed=seed, units=units)
