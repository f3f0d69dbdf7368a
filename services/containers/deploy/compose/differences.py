"""Say what gear does with a project that Docker Compose would not. There is no I/O.

These are the rows of the reference's table that no single key's warning or refusal covers.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from services.containers.deploy.compose import service
from services.containers.deploy.compose.document import Value
from services.containers.deploy.description import Component, Description

_ALWAYS = (
    "files outside of volumes are gone after each restart and reboot, addresses and host names"
    " stay the same, a failed deployment is undone, and NET_RAW, MKNOD and AUDIT_WRITE need cap_add"
)


def of(
    description: Description,
    services: Mapping[str, Mapping[str, Value]],
    networks: Mapping[str, Value],
) -> Iterator[str]:
    """Yield each difference once, with the services or networks that it concerns."""
    concerned: dict[str, list[str]] = {}
    for name, fields in services.items():
        component = description.components[name]
        for text in (*_of_starts(component, fields, description), *_of_resources(component)):
            concerned.setdefault(text, []).append(name)
    for name, network in networks.items():
        for text in _of_network(network.entries()):
            concerned.setdefault(text, []).append(name)
    yield f"unlike in Compose, {_ALWAYS}"
    for text, names in concerned.items():
        yield f"{', '.join(names)}: unlike in Compose, {text}"


def _of_starts(
    component: Component, fields: Mapping[str, Value], description: Description
) -> Iterator[str]:
    restart = component.template.settings.restart
    if component.is_job:
        yield "an awaited job runs only in a deployment that changes a service"
    elif restart != "always":
        yield (
            "a service starts at every boot, unless it finishes during its deployment; then it runs"
            " again only when it changes"
        )
    if not (component.is_job or service.states_restart(fields)):
        yield f"the default for restart is {restart}"
    if any(
        need.condition in ("", "service_started") and need.service in description.components
        for need in service.dependencies(fields)
    ):
        yield "depends_on waits for a health check or an open port, also without a condition"
    if component.template.has_health_command:
        yield "a health check's interval, timeout and retries only limit how long gear waits"


def _of_resources(component: Component) -> Iterator[str]:
    container = component.template
    has_ipv6 = any(network.ipv6 for network in container.settings.networks)
    if any(not port.address for port in container.ports):
        condition = "if the service listens on it" if has_ipv6 else "with enable_ipv6"
        yield f"published ports work on IPv6 only {condition}"
    if container.dns_ports:
        yield "port 53 is open only at the IPv4 addresses that the host has when the service starts"
    if container.settings.secrets:
        yield (
            "secrets, configs and small read-only files are copies, so an edit needs a deployment;"
            " secrets and configs have mode 0444 by default"
        )
    if any(volume.source.endswith("/docker.sock") for volume in container.volumes):
        yield "the socket shows containers named ctr-PROJECT-SERVICE-1, without Compose's labels"


def _of_network(fields: Mapping[str, Value]) -> Iterator[str]:
    def is_set(key: str) -> bool:
        value = fields.get(key)
        return bool(value and not value.is_null and (value.is_mapping or value.flag()))

    if is_set("external"):
        yield "an external network is created if it is missing"
    elif is_set("internal") and "name" not in fields:
        yield "the name of an internal network ends in _internal"
