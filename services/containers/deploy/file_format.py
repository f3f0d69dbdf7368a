"""geard's deployment file: its rules and its JSON form. There is no I/O.

geard is gear's predecessor. Each entry of the file's `Containers` becomes a `Component`, which runs
as `Count` instances.

The same JSON is part of the *record* that hosts store about a deployment. A record is marked with
the lowest *format* number that has all of its fields.
"""

from __future__ import annotations

import base64
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace
from typing import Any, Protocol

from services.containers.api.errors import Invalid
from services.containers.api.messages import known_fields
from services.containers.deploy.description import (
    DISTRIBUTE,
    Address,
    Component,
    Description,
    Instance,
    LinkRule,
    PortMapping,
)
from services.containers.model import documents, settings
from services.containers.model.container import (
    DEFAULT_SLICE,
    Health,
    Port,
    Volume,
    parse_volumes,
)
from services.containers.model.environment import Variables
from services.containers.model.link import LinkError, is_ipv4, links_from_json
from services.containers.model.names import check_name

MAX_INSTANCES = 1000
HOST_ACCESS_HINT = "if you trust the image with the whole host, pass --allow-host-access"
_AS_IN_INSTALL: Mapping[str, type] = {
    "Image": str,
    "HealthCheck": dict,
    "SystemdSlice": str,
    "Isolate": bool,
    "SocketActivation": bool,
    **settings.TYPES,
}
"""The fields of a container that have the same form as in the request of `gear install`."""


class Files(Protocol):
    """Reads the files that a deployment file names. Each function also returns the full path."""

    def variables(self, path: str) -> tuple[str, Variables]: ...

    def secret(self, path: str) -> tuple[str, bytes]: ...


def from_json(document: object, files: Files | None = None) -> Description:
    """Check a deployment file. As in Go, the case of keys does not matter. Raises Invalid.

    Without `files`, the document is a record, which has the contents of the files that it names.
    """
    types = {"Name": str, "IdPrefix": str, "RandomizeIds": bool, "OneHost": bool}
    fields = known_fields(document, "the deployment", Containers=list, Instances=list, **types)
    if not fields.get("Containers"):
        raise Invalid("the deployment has no Containers", "to remove a deployment, pass --remove")
    components = [_component(item, n, files) for n, item in enumerate(fields["Containers"], 1)]
    instances = [_instance(item, n) for n, item in enumerate(fields.get("Instances", ()), 1)]
    _check_distinct("container", (component.name for component in components))
    _check_distinct("instance", (instance.id for instance in instances))
    description = Description(
        {component.name: component for component in components},
        tuple(instances),
        id_prefix=fields.get("IdPrefix", ""),
        randomize_ids=fields.get("RandomizeIds", False),
        name=check_name(fields["Name"], "deployment name") if fields.get("Name") else "",
        is_project=fields.get("OneHost", False),
    )
    return checked(description)


def checked(description: Description) -> Description:
    """Check what concerns several components. Raises Invalid."""
    components = description.components
    if sum(component.count for component in components.values()) > MAX_INSTANCES:
        raise Invalid(f"a deployment can have at most {MAX_INSTANCES} instances")
    for component in components.values():
        _check_links(component, components)
        if unknown := [name for name in component.depends_on if name not in components]:
            message = f"{component.name} depends on {unknown[0]!r}, which is not in the deployment"
            raise Invalid(message, f"use {', '.join(components)}")
    _check_addresses(components.values())
    description.start_order()  # This raises for a cycle.
    return description


def _check_addresses(components: Iterable[Component]) -> None:
    seen = set()
    for component in components:
        for network in component.template.settings.networks:
            for address in network.addresses:
                if component.is_job:
                    raise Invalid(f"{component.name} runs once, and cannot have a fixed address")
                if component.count > 1 or (network.name, address) in seen:
                    raise Invalid(f"several containers would have the address {address}")
                seen.add((network.name, address))


def format_2_fields(description: Description) -> list[str]:
    """Return the fields of a description that record format 1 lacks."""
    found = ["OneHost"] if description.is_project else []
    for component in description.components.values():
        found += [
            *documents.format_2_fields(component.template),
            *_newer_json(component, stored=False),
        ]
        has_udp_or_repeated_port = len(component.mapped_ports) < len(component.template.ports)
        if has_udp_or_repeated_port:
            found.append("PublicPorts")
    return list(dict.fromkeys(found))


def format_3_fields(description: Description) -> list[str]:
    """Return the fields of a description that record format 2 lacks."""
    components = description.components.values()
    return [
        name
        for component in components
        for name in settings.format_3_fields(component.template.settings)
    ]


def to_json(description: Description, *, stored: bool = False) -> dict[str, Any]:
    """Return geard's result file, which `from_json` reads again.

    Only the `stored` form has the contents of secrets and of environment files.
    """
    components = description.components
    return {
        "Name": description.name,
        "Containers": [_component_json(component, stored) for component in components.values()],
        "Instances": [
            _instance_json(instance, components[instance.component])
            for instance in description.instances
        ],
        "IdPrefix": description.id_prefix,
        "RandomizeIds": description.randomize_ids,
        **_without_empty(OneHost=description.is_project),
    }


@contextmanager
def located(where: str) -> Iterator[None]:
    """Say in which part of the input an error is."""
    try:
        yield
    except (Invalid, LinkError) as error:
        raise Invalid(f"{where}: {error.message}", error.advice) from None


def component_from_json(fields: Mapping[str, Any], files: Files | None = None) -> Component:
    """Return the component with these fields, whose types are known to be right."""
    request = {key: fields[key] for key in _AS_IN_INSTALL if key in fields}
    request["Ports"] = fields.get("PublicPorts")
    request["Secrets"], secret_files = _secrets(fields.get("Secrets", ()), files)
    template = documents.install_request(fields["Name"], request).container
    if fields.get("Count", 1) < 0:
        raise Invalid("Count cannot be negative")
    if fields.get("Affinity", "") not in ("", DISTRIBUTE):
        raise Invalid(f"the Affinity {fields['Affinity']!r} is unknown", f"use {DISTRIBUTE}")
    paths = _strings(fields, "EnvironmentFiles")
    loaded = [files.variables(path) if files else (path, {}) for path in paths]
    file_variables = _variables(fields, "FileVariables")
    for _, variables in loaded:
        file_variables = {**file_variables, **variables}
    component = Component(
        replace(template, volumes=parse_volumes(_strings(fields, "Volumes"))),
        count=fields.get("Count", 1),
        links=tuple(map(_link_rule, fields.get("Links", ()))),
        variables=_variables(fields),
        affinity=fields.get("Affinity", ""),
        fleet_options=_strings(fields, "Fleet"),
        states_isolation="Isolate" in fields,
        depends_on=_strings(fields, "DependsOn"),
        is_job=fields.get("Once", False),
        pull=fields.get("Pull", False),
        environment_files=tuple(path for path, _ in loaded),
        file_variables=file_variables,
        secret_files=secret_files,
    )
    _check_component(component)
    return component


def _check_component(component: Component) -> None:
    template = component.template
    for port in template.ports:
        if not port.external and port not in component.mapped_ports:
            if port.protocol == "tcp":
                raise Invalid(f"the internal port {port.internal} is listed twice")
            raise Invalid(f"the UDP port {port.internal} needs a fixed external port")
    if component.is_job and (template.ports or template.settings.release or component.count > 1):
        raise Invalid("a container that runs once has no ports, release step or second instance")


def _component(document: object, number: int, files: Files | None) -> Component:
    types = {"Name": str, "Count": int, "Affinity": str, "Once": bool, "Pull": bool}
    types |= dict.fromkeys(("PublicPorts", "Links", "Environment", "Volumes", "Fleet"), list)
    types |= dict.fromkeys(("DependsOn", "EnvironmentFiles"), list)
    types |= {} if files else {"FileVariables": list}
    fields = known_fields(document, f"container {number}", **types, **_AS_IN_INSTALL)
    for required in ("Name", "Image"):
        if not fields.get(required):
            raise Invalid(f"container {fields.get('Name') or number} has no {required}")
    with located(f"container {check_name(fields['Name'])}"):
        return component_from_json(fields, files)


def _secrets(
    items: Iterable[object], files: Files | None
) -> tuple[list[dict[str, Any]], dict[str, str]]:
    """Return the secrets as a request has them, and the file of each."""
    found = []
    sources = {}
    for item in items:
        types = {"Name": str, "File": str, "Mode": int, "Uid": int, "Gid": int}
        fields = known_fields(item, "a secret", **types, **({} if files else {"Data": str}))
        path = settings.secret_path(fields.get("Name", ""))
        file = fields.pop("File", "")
        if files:
            if not file:
                raise Invalid(f"the secret {fields['Name']} has no File")
            file, data = files.secret(file)
            fields["Data"] = base64.b64encode(data).decode()
        found.append(fields)
        sources[path] = file
    return found, sources


def _strings(fields: Mapping[str, Any], key: str) -> tuple[str, ...]:
    if not all(isinstance(item, str) for item in fields.get(key, ())):
        raise Invalid(f"{key} must be a list of strings")
    return tuple(fields.get(key, ()))


def _variables(fields: Mapping[str, Any], key: str = "Environment") -> Variables:
    return documents.environment_request({"Variables": fields.get(key)}).variables or {}


def _link_rule(document: object) -> LinkRule:
    types = {"To": str, "NonLocal": bool, "MatchPort": bool, "Ports": list, "AliasPorts": list}
    fields = known_fields(document, "a link", **types)
    if not fields.get("To"):
        raise Invalid("a link has no To")
    ports = dict.fromkeys((_port(number) for number in fields.get("Ports", ())), 0)
    pairs = [
        known_fields(alias, "an alias", Internal=int, External=int)
        for alias in fields.get("AliasPorts", ())
    ]
    _check_distinct("alias of port", (str(pair.get("Internal")) for pair in pairs))
    ports |= {
        _port(pair.get("Internal")): _port(pair.get("External", 0), lowest=0) for pair in pairs
    }
    return LinkRule(
        fields["To"], ports, fields.get("NonLocal", False), fields.get("MatchPort", False)
    )


def _port(value: object, *, lowest: int = 1) -> int:
    if isinstance(value, bool) or not isinstance(value, int) or not lowest <= value < 65536:
        raise Invalid(f"{value!r} is not a port from 1 to 65535")
    return value


def _instance(document: object, number: int) -> Instance:
    types = {"Id": str, "Image": str, "From": str, "On": str, "Ports": list, "Environment": list}
    fields = known_fields(document, f"instance {number}", **types)
    with located(f"instance {fields.get('Id') or number}"):
        return Instance(
            check_name(fields.get("Id", "")),
            fields.get("From", ""),
            fields.get("On", ""),
            tuple(map(_port_mapping, fields.get("Ports", ()))),
            _variables(fields),
            fields.get("Image", ""),
        )


def _port_mapping(document: object) -> PortMapping:
    fields = known_fields(document, "a port", Internal=int, External=int, Target=dict)
    mapping = PortMapping(_port(fields.get("Internal")), _port(fields.get("External", 0), lowest=0))
    target = known_fields(fields.get("Target", {}), "a Target", Host=str, Port=int)
    if not target.get("Port"):
        return mapping
    # The parser of links checks the address. The link's other end is only a placeholder.
    local = {"FromHost": target.get("Host"), "FromPort": target["Port"]}
    (link,) = links_from_json([{**local, "ToHost": "localhost", "ToPort": mapping.internal}])
    return mapping._replace(target=Address(link.from_host, link.from_port))


def _check_distinct(what: str, names: Iterable[str]) -> None:
    seen = set()
    for name in names:
        if name in seen:
            raise Invalid(f"the {what} {name} is listed twice")
        seen.add(name)


def _check_links(component: Component, components: Mapping[str, Component]) -> None:
    for rule in component.links:
        subject = f"{component.name} links to {rule.to!r}"
        if rule.to not in components:
            raise Invalid(
                f"{subject}, which is not in the deployment", f"use {', '.join(components)}"
            )
        _check_linked_ports(rule, components[rule.to], subject)


def _check_linked_ports(rule: LinkRule, target: Component, subject: str) -> None:
    address_by_port = {port.internal: port.address for port in target.mapped_ports}
    if not address_by_port:
        raise Invalid(f"{subject}, which has no PublicPorts")
    if unknown := rule.ports.keys() - address_by_port.keys():
        raise Invalid(f"{subject} on port {min(unknown)}, which is not in its PublicPorts")
    bound_addresses = (
        address_by_port[port] for port in rule.ports or address_by_port if address_by_port[port]
    )
    for address in bound_addresses:
        if address.startswith("127.") or not is_ipv4(address):
            hint = "to keep the port private, give both containers the same Networks instead"
            raise Invalid(f"{subject}, but a link cannot reach its address {address}", hint)


def _without_empty(**fields: object) -> dict[str, Any]:
    return {key: value for key, value in fields.items() if value}


def _component_json(component: Component, stored: bool) -> dict[str, Any]:
    template = component.template
    health = documents.to_request(template)["HealthCheck"]
    optional = _without_empty(
        PublicPorts=list(map(_port_json, template.ports)),
        Links=[_link_rule_json(rule) for rule in component.links],
        Environment=documents.variables_to_json(component.variables),
        Affinity=component.affinity,
        Volumes=[_volume_text(volume) for volume in template.volumes],
        HealthCheck=_without_empty(**health) if template.health != Health() else None,
        # The gear of base 2027-01-04, which may read a stored form, has another default.
        SystemdSlice=template.slice if stored or template.slice != DEFAULT_SLICE else "",
        SocketActivation=template.socket_activated,
        Fleet=list(component.fleet_options),
    )
    optional |= settings.to_json(template.settings) | _newer_json(component, stored)
    if template.isolate or component.states_isolation:
        optional["Isolate"] = template.isolate
    return {"Name": component.name, "Image": template.image, "Count": component.count, **optional}


def _newer_json(component: Component, stored: bool) -> dict[str, Any]:
    """Return the fields of a component that came with record format 2."""
    secrets = settings.to_json(component.template.settings).get("Secrets", ())
    for secret in secrets:
        secret["File"] = component.secret_files.get(secret["Name"], "")
        if not stored:
            del secret["Data"]
    return _without_empty(
        DependsOn=list(component.depends_on),
        Once=component.is_job,
        Pull=component.pull,
        EnvironmentFiles=list(component.environment_files),
        FileVariables=documents.variables_to_json(component.file_variables) if stored else None,
        Secrets=secrets,
    )


def _port_json(port: Port) -> dict[str, Any]:
    return _without_empty(**documents.ports_to_json((port,))[0])


def _link_rule_json(rule: LinkRule) -> dict[str, Any]:
    aliases = [_without_empty(Internal=port, External=alias) for port, alias in rule.ports.items()]
    return _without_empty(
        To=rule.to, NonLocal=rule.non_local, MatchPort=rule.match_port, AliasPorts=aliases
    )


def _volume_text(volume: Volume) -> str:
    return ":".join(filter(None, (volume.source, volume.path, "ro" if volume.read_only else "")))


def _instance_json(instance: Instance, component: Component) -> dict[str, Any]:
    ports = [
        {
            "Internal": internal,
            "External": external,
            "Target": {"Host": target.host, "Port": target.port} if target else {},
        }
        for internal, external, target in instance.ports
    ]
    return _without_empty(
        Id=instance.id,
        Image=component.template.image,
        From=instance.component,
        On=instance.on,
        Ports=ports,
        Environment=documents.variables_to_json(instance.variables),
    )
