"""`./strake cluster`: create a secure cluster.

*Members* run etcd and have the key of the cluster's CA (`authority`). *Workers* are all other
machines, and join with a token. The `bootstrap` is what the members store in etcd when the cluster
first starts, such as the first join token and the settings of the container network.
"""

import json
import shlex
import sys
import time
from collections.abc import Iterator, Sequence
from dataclasses import replace
from ipaddress import ip_address, ip_network
from pathlib import Path
from typing import Any

import click

from cli.groups import SubcommandGroup
from cli.paths import CallerPath, resolve_from_caller
from services.cluster.ca import own_ca
from services.cluster.ca.issuer import ClusterCa, new_ca
from services.cluster.ca.seed import Bootstrap
from services.cluster.flannel.network_config import BACKENDS
from services.cluster.setup import creation, env_file, lifetimes
from services.cluster.setup.creation import CreationError, Plan
from services.config.ssh_keys import is_public_key
from services.etcd.client.discovery import Discovery, check_url, has_token
from services.fleet import addresses
from services.lib.text import textfile
from services.lib.text.times import rfc3339

_FILE = CallerPath(dir_okay=False, exists=True)


@click.group(cls=SubcommandGroup)
def cluster() -> None:
    """Create a cluster with mutual TLS and access control. See docs/cluster/create.md."""


@cluster.command()
@click.argument("name")
@click.option(
    "--members",
    metavar="ADDRESS,...",
    multiple=True,
    help="The IP addresses or host names of the machines that run etcd.",
)
@click.option(
    "--discovery",
    "discovery_url",
    metavar="URL",
    help="In place of --members: a discovery token's URL, or a discovery service to ask for one.",
)
@click.option("--size", type=click.IntRange(1, 255), help="With --discovery: how many members.")
@click.option(
    "--advertise-subnet",
    metavar="CIDR",
    help="The subnet in which discovered and added members have their address.",
)
@click.option(
    "--san",
    metavar="ADDRESS,...",
    multiple=True,
    help="Further names for the members' certificates, such as that of a load balancer.",
)
@click.option(
    "--ssh-key",
    metavar="FILE|KEY",
    multiple=True,
    help="A public key that may log in as core. May be repeated.",
)
@click.option(
    "--certificate-lifetime",
    metavar="DURATION",
    default="90d",
    show_default=True,
    help="How long the machines' certificates are valid. They renew themselves.",
)
@click.option(
    "--token-lifetime",
    metavar="DURATION",
    default="24h",
    show_default=True,
    help="How long from now workers can join with the first token. 0 is forever.",
)
@click.option(
    "--metadata",
    metavar="KEY=VALUE,...",
    multiple=True,
    help="fleet metadata for the workers that join with the first token.",
)
@click.option(
    "--grant",
    metavar="PREFIX",
    multiple=True,
    help="An etcd key prefix that workers may read and write. May be repeated.",
)
@click.option(
    "--network",
    metavar="CIDR",
    help=f"The range of the container network.  [default: {creation.DEFAULT_NETWORK}]",
)
@click.option(
    "--backend",
    type=click.Choice(BACKENDS),
    help="How containers' packets travel between machines.  [default: vxlan]",
)
@click.option("--no-network", is_flag=True, help="Do not set up a container network.")
@click.option("--ca-cert", type=_FILE, help="Your own CA's certificate, with its chain.")
@click.option("--ca-key", type=_FILE, help="Its key, which signs the cluster's CA once.")
@click.option("--ca-passphrase-file", type=_FILE, help="The passphrase of an encrypted --ca-key.")
@click.option(
    "--ca-dedicated",
    is_flag=True,
    help="Give --ca-key itself to the members. The cluster then trusts all that it signs.",
)
@click.option(
    "--format",
    "config_format",
    type=click.Choice(("cloud-config", "butane")),
    default="cloud-config",
    show_default=True,
    help="The format of the configs.",
)
@click.option("--json", "as_json", is_flag=True, help="Print the result as JSON.")
def init(name: str, as_json: bool, **options: Any) -> None:
    """Write the configs and the credentials of a new cluster to the directory NAME.

    \b
    ./strake cluster init prod --members 10.0.0.1,10.0.0.2,10.0.0.3 --ssh-key ~/.ssh/id_ed25519.pub
    ./strake cluster init prod --discovery http://10.0.0.9:8087 --size 3

    Provision the members with NAME/member.yaml and other machines with NAME/worker.yaml. Then
    source NAME/env to use fleetctl and etcdctl. See docs/cluster/create.md.
    """
    _check_combinations(options)
    plan = _plan(name, options)
    now = time.time()
    plan.check()
    authority = _authority(plan.name, options, now)
    # A certificate must not outlive its CA. If the user's CA expires soon, shorten the lifetime.
    longest = max(creation.longest_lifetime(authority, now), creation.MIN_LIFETIME_S)
    if plan.certificate_lifetime > longest:
        plan = replace(plan, certificate_lifetime=longest)
        days = longest // 86400
        click.echo(
            f"warning: the CA expires in {days} days, which caps the certificate lifetime",
            err=True,
        )
    # The URL names only a discovery service. Ask that service for a token.
    if plan.discovery and not has_token(plan.discovery):
        plan = replace(plan, discovery=Discovery(plan.discovery).new_token(plan.size))
    contents, bootstrap = creation.render(plan, authority, now)
    creation.write(plan.directory, contents)
    for warning in _warnings(plan, authority, dedicated=options["ca_dedicated"]):
        click.echo(f"warning: {warning}", err=True)
    if as_json:
        click.echo(json.dumps(_summary(plan, authority, bootstrap), indent=2))
    else:
        click.echo(_next_steps(plan, Path(name), bootstrap))


def _check_combinations(options: dict[str, Any]) -> None:
    has_members = bool(options["members"])
    has_discovery = options["discovery_url"] is not None
    if has_members == has_discovery:
        raise click.UsageError("pass either --members or --discovery")
    if options["size"] and options["members"]:
        raise click.UsageError("--size needs --discovery")
    if options["no_network"] and (options["network"] or options["backend"]):
        raise click.UsageError("--no-network excludes --network and --backend")
    ca_files = options["ca_cert"], options["ca_key"]
    wants_own_ca = any(ca_files) or options["ca_dedicated"] or options["ca_passphrase_file"]
    if wants_own_ca and not all(ca_files):
        raise click.UsageError("your own CA needs both --ca-cert and --ca-key")


def _plan(name: str, options: dict[str, Any]) -> Plan:
    members = _hosts(options["members"])
    url = options["discovery_url"]
    if not members and url is None:
        raise click.UsageError("--members is empty")
    return Plan(
        # The cluster is named after its directory. In /home/anna, resolving the NAME "." would give
        # a cluster called anna. So "." stays as it is, and `Plan.check` refuses its empty name.
        directory=resolve_from_caller(Path(name)) if Path(name).name else Path(name),
        members=members,
        discovery="" if url is None else check_url(url),
        size=options["size"] or 0,
        subnet=_subnet(options["advertise_subnet"]),
        extra_names=_hosts(options["san"]),
        ssh_keys=tuple(key for given in options["ssh_key"] for key in _ssh_keys(given)),
        certificate_lifetime=round(lifetimes.parse(options["certificate_lifetime"])),
        token_lifetime=lifetimes.parse(options["token_lifetime"]),
        metadata=_metadata(options["metadata"]),
        grants=tuple(dict.fromkeys(options["grant"])),
        network="" if options["no_network"] else options["network"] or creation.DEFAULT_NETWORK,
        backend=options["backend"] or "vxlan",
        butane=options["config_format"] == "butane",
    )


def _hosts(lists: Sequence[str]) -> tuple[str, ...]:
    return tuple(map(addresses.parse, " ".join(lists).replace(",", " ").split()))


def _subnet(text: str | None) -> str:
    try:
        return "" if text is None else str(ip_network(text.strip(), strict=False))
    except ValueError:
        raise CreationError(f"{text!r} is not a subnet such as 10.0.0.0/24") from None


def _metadata(lists: Sequence[str]) -> dict[str, str]:
    metadata: dict[str, str] = {}
    for pair in filter(str.strip, ",".join(lists).split(",")):
        key, equals, value = map(str.strip, pair.partition("="))
        if not (key and equals and pair.isprintable()):
            raise CreationError(f"the metadata {pair!r} is not KEY=VALUE")
        if metadata.setdefault(key, value) != value:
            raise CreationError(f"the metadata key {key} has two values")
    return metadata


def _ssh_keys(given: str) -> list[str]:
    """Return the public keys of one --ssh-key, which is either a key or the path of a file.

    A user may paste a private key by mistake. That text is not tried as a path, because the error
    about the missing file would print it.
    """
    text = given
    source = "the value of --ssh-key"
    if not (is_public_key(given) or "PRIVATE KEY" in given):
        text = textfile.read(resolve_from_caller(Path(given).expanduser()))
        source = given
    lines = (" ".join(line.split()) for line in text.splitlines())
    keys = [line for line in lines if line and not line.startswith("#")]
    if not keys or not all(is_public_key(key) and key.isprintable() for key in keys):
        raise CreationError(f"{source} is not an SSH public key", "its file's name ends in .pub")
    return keys


def _authority(name: str, options: dict[str, Any], now: float) -> ClusterCa:
    """Return the cluster's CA.

    Without --ca-cert, it is new and self-signed. With --ca-cert, it is new and the user's CA signs
    it. With --ca-dedicated too, it is the user's CA itself.
    """
    if not options["ca_cert"]:
        return new_ca(name, now)
    certificates = textfile.read(options["ca_cert"])
    key = textfile.read(options["ca_key"])
    password = ""
    if options["ca_passphrase_file"]:
        password = textfile.read(options["ca_passphrase_file"]).partition("\n")[0]
    elif own_ca.is_encrypted(key):
        if not sys.stdin.isatty():
            raise CreationError(f"{options['ca_key']} is encrypted", "pass --ca-passphrase-file")
        password = click.prompt("Passphrase of the CA's key", hide_input=True, err=True)
    dedicated = options["ca_dedicated"]
    return own_ca.adopt(name, certificates, key, now, password.encode(), dedicated=dedicated)


def _warnings(plan: Plan, authority: ClusterCa, dedicated: bool) -> Iterator[str]:
    count = len(plan.members) or plan.size
    if count and count % 2 == 0:
        yield f"{count} members tolerate no more failures than {count - 1}: use an odd number"
    ips = map(ip_address, filter(addresses.is_ip, plan.members)) if plan.subnet else ()
    if outside := [ip for ip in ips if ip not in ip_network(plan.subnet)]:
        yield f"the member {outside[0]} is outside {plan.subnet}, in which added members must be"
    if dedicated:
        yield "every certificate that your CA has signed or will sign is valid in this cluster"
    if authority.chain and own_ca.has_name_constraints(authority.chain):
        yield "your CA has name constraints, so clients of this cluster should trust its ca.crt"


def _expiry(bootstrap: Bootstrap) -> str | None:
    """Return when the first join token expires, or None if it never does."""
    expires = bootstrap.token_expires
    return rfc3339(expires) if expires else None


def _summary(plan: Plan, authority: ClusterCa, bootstrap: Bootstrap) -> dict[str, object]:
    names = {
        "member": plan.member_file,
        "worker": plan.worker_file,
        "ca": env_file.CA_FILE,
        "certificate": env_file.CERTIFICATE_FILE,
        "key": env_file.KEY_FILE,
        "env": env_file.ENV_FILE,
        "passphrase": env_file.PASSPHRASE_FILE,
    }
    return {
        "name": plan.name,
        "directory": str(plan.directory),
        "files": {role: str(plan.directory / name) for role, name in names.items()},
        "members": plan.members,
        "ca_fingerprint": authority.fingerprint,
        "token": {"id": bootstrap.token_id, "expires": _expiry(bootstrap)},
        "network": bootstrap.network,
    }


def _next_steps(plan: Plan, directory: Path, bootstrap: Bootstrap) -> str:
    members = ", ".join(plan.members) or "the members"
    expiry = _expiry(bootstrap)
    env = shlex.quote(str(directory / env_file.ENV_FILE))
    lines = [
        f"Created the cluster {plan.name} in {directory}/. Keep this directory secret.",
        f"Keep a copy of it, too: only {directory / env_file.PASSPHRASE_FILE} opens the backups.",
        "",
        f"1. Provision {members} with {directory / plan.member_file}.",
        f"2. Provision any other machines with {directory / plan.worker_file}.",
        f"   Its join token {f'expires at {expiry}' if expiry else 'never expires'}."
        " `fleetctl token create` makes more.",
        "3. Use the cluster from here:",
        "",
        f"   . {env}",
        "   ./strake run fleetctl list-machines",
    ]
    if not plan.ssh_keys:
        lines += ["", "The configs have no SSH key. Unless your platform adds one, pass --ssh-key."]
    return "\n".join(lines)
