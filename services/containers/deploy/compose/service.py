"""Turn a Compose service into a *component*: a container's settings, with its number of instances.

The service's keys are first translated into the fields of gear's own deployment file, so that one
parser checks both formats. For example, `mem_limit: 512m` becomes `Memory`, and `scale: 2` becomes
`Count`.

`_KNOWN` lists the keys that are translated, and `_HARMLESS` those that are ignored with a warning.
Any other key is refused, unless it starts with `x-`. A `Value` is a part of the YAML with its file
and line. An error in a `collected` block is noted with that line, and reading goes on. A `located`
block only adds the line to the error. `value.fields(known, harmless)` returns the `known` keys of a
mapping, warns of the `harmless` ones, and refuses all others.
"""

from __future__ import annotations

import math
import re
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, NamedTuple

from services.containers.build import spec as build_spec
from services.containers.deploy import file_format
from services.containers.deploy.compose import networking, shell_words, variables
from services.containers.deploy.compose.document import Value
from services.containers.deploy.compose.storage import DeclaredVolume, Storage, last_per_target
from services.containers.deploy.description import Build, Component, Description
from services.containers.model import documents, settings
from services.containers.model.container import (
    DEFAULT_HEALTH_TIMEOUT_S,
    HEALTH_LABEL,
    NAME_LABEL,
)
from services.containers.model.names import check_name, podman_name

_Fields = Mapping[str, Value]
_SECRET_NAME = re.compile(r"PASS|PW|SECRET|TOKEN|KEY|AUTH|CREDENTIAL|DSN", re.IGNORECASE)
_HEALTH_TIMES = {"start_period": 0.0, "interval": 30.0, "timeout": 30.0}
"""Docker's defaults, in seconds."""
_HEALTH_KEYS = ("test", "disable", "retries", "start_interval", *_HEALTH_TIMES)
_LOWEST_PORT = "net.ipv4.ip_unprivileged_port_start"
"""Docker Engine lets every user of a container listen on any port, while podman does not.

So gear sets this sysctl to 0, unless the service sets it, or has a `NetworkMode` such as host.
"""
COMPLETED = "service_completed_successfully"


@dataclass(frozen=True)
class Project:
    """What the services of a file share."""

    name: str
    volumes: Mapping[str, DeclaredVolume]
    networks: Mapping[str, Mapping[str, Any]]
    secrets: _Fields
    configs: _Fields
    allows_host_access: bool
    ipv6_networks: set[str] = field(default_factory=set)
    """The networks that need IPv6, because a service in them publishes a port with it."""


class Dependency(NamedTuple):
    """An entry of `depends_on` or of `links`, or the service that `network_mode` names."""

    service: str
    place: Value
    """The entry in the file, for error messages."""
    condition: str = ""
    is_required: bool = True
    restarts: bool = False
    """Whether the dependent service restarts when this one is replaced."""


def _words(value: Value) -> list[str]:
    if value.is_list:
        return value.texts()
    words, operator = shell_words.split(value.text())
    if operator:
        value.warn(f"as in Compose, the command ends at {operator}; quote it, or use sh -c")
    return words


def _number(value: Value) -> float:
    text = value.text()
    if not re.fullmatch(r"[0-9]{0,6}\.?[0-9]{1,9}", text):
        raise value.error(f"{text!r} is not a number")
    return float(text)


def _restart(value: Value) -> str:
    """Return gear's name for a restart policy. A limit, as in `on-failure:3`, is dropped."""
    policy, _, limit = value.text().partition(":")
    if limit:
        value.warn("gear does not limit the number of restarts")
    synonyms = {"unless-stopped": "always", "any": "always", "none": "no", "false": "no"}
    return synonyms.get(policy, policy)


def _assignments(value: Value) -> list[str]:
    return [f"{name}={text or ''}" for name, text in value.pairs().items()]


def _hosts(value: Value) -> list[str]:
    """Return `extra_hosts` as `NAME:ADDRESS`. Compose also accepts `=`, and brackets for IPv6."""
    texts = _assignments(value) if value.is_mapping else value.texts()
    return list(dict.fromkeys(re.sub(r"[=:]\[?(.*?)\]?$", r":\1", text, count=1) for text in texts))


def _ulimits(value: Value) -> list[str]:
    """Return `ulimits` as `NAME=SOFT[:HARD]`, such as `nofile=1024:4096`."""
    ulimits = []
    for name, limit in value.entries().items():
        parts = limit.fields(("soft", "hard")) if limit.is_mapping else {"soft": limit}
        numbers = [parts[kind].text() for kind in ("soft", "hard") if kind in parts]
        ulimits.append(f"{name}={':'.join(numbers)}")
    return ulimits


def _security(value: Value) -> dict[str, Any]:
    """Return the fields for `security_opt`. The last `no-new-privileges` in the list decides."""
    options = [text.replace(":", "=", 1) for text in value.distinct_texts()]
    # docker-default is Docker's default AppArmor profile. Without that option, the container gets
    # podman's default confinement.
    options = [option for option in options if option != "apparmor=docker-default"]
    switches = [
        option for option in options if re.fullmatch(r"no-new-privileges(=true|=false)?", option)
    ]
    return {
        "NoNewPrivileges": bool(switches) and not switches[-1].endswith("false"),
        "SecurityOptions": [option for option in options if option not in switches],
    }


def _devices(value: Value) -> list[str]:
    """Return the devices. If several have the same path in the container, the last one wins.

    An entry is `HOST_PATH[:PATH[:PERMISSIONS]]`, and PATH defaults to HOST_PATH.
    """
    by_path = {}
    for text in value.texts():
        host_path, *rest = text.split(":")
        by_path[rest[0] if rest else host_path] = text
    return list(by_path.values())


_SETTINGS: Mapping[str, tuple[str, Callable[[Value], Any]]] = {
    "command": ("Command", _words),
    "entrypoint": ("Entrypoint", _words),
    "user": ("User", Value.text),
    "working_dir": ("WorkingDirectory", Value.text),
    "hostname": ("Hostname", Value.text),
    "mem_limit": ("Memory", Value.text),
    "cpus": ("Cpus", _number),
    "shm_size": ("SharedMemory", Value.text),
    "stop_grace_period": ("StopTimeout", lambda value: math.ceil(value.seconds())),
    "stop_signal": ("StopSignal", Value.text),
    "restart": ("Restart", _restart),
    "init": ("Init", Value.flag),
    "read_only": ("ReadOnly", Value.flag),
    "cap_add": ("AddCapabilities", Value.distinct_texts),
    "cap_drop": ("DropCapabilities", Value.distinct_texts),
    "group_add": ("Groups", Value.distinct_texts),
    "privileged": ("Privileged", Value.flag),
    "devices": ("Devices", _devices),
    "tmpfs": ("Tmpfs", Value.distinct_texts),
    "labels": ("Labels", _assignments),
    "extra_hosts": ("ExtraHosts", _hosts),
    "dns": ("NameServers", Value.distinct_texts),
    "dns_search": ("SearchDomains", Value.distinct_texts),
    "dns_opt": ("ResolverOptions", Value.distinct_texts),
    "sysctls": ("Sysctls", _assignments),
    "ulimits": ("Ulimits", _ulimits),
}
"""The keys that become exactly one field, each with that field and the function that reads it."""
_KNOWN = (
    *_SETTINGS,
    *"image build ports expose volumes secrets configs networks environment env_file".split(),
    *"depends_on links healthcheck deploy scale profiles pull_policy container_name".split(),
    "network_mode",
    "security_opt",
)
_HARMLESS = (
    *"annotations attach blkio_config cpu_count cpu_percent cpu_period cpu_quota".split(),
    "cpu_shares",
    *"cpu_rt_period cpu_rt_runtime cpuset develop label_file logging mem_reservation".split(),
    *"mem_swappiness memswap_limit oom_kill_disable oom_score_adj pids_limit platform".split(),
    *"stdin_open tty".split(),
)


def fields_of(value: Value) -> dict[str, Value]:
    return value.fields(_KNOWN, _HARMLESS)


def dependencies(fields: _Fields) -> Iterator[Dependency]:
    for item in fields["links"].items() if "links" in fields else ():
        name, _, alias = item.text().partition(":")
        if alias not in ("", name):
            item.refuse("gear does not support a link's alias", "use the aliases of a network")
        yield Dependency(name, item, restarts=True)
    if not (value := fields.get("depends_on")):
        return
    if not value.is_mapping:
        yield from (Dependency(item.text(), item) for item in value.items())
        return
    for name, entry in value.entries().items():
        yield _long_dependency(name, entry)


def _long_dependency(name: str, entry: Value) -> Dependency:
    """Read an entry of `depends_on` such as `db: {condition: service_healthy}`."""
    options = entry.fields(("condition", "required", "restart"))
    condition = options["condition"].text() if "condition" in options else "service_started"
    if condition not in ("service_started", "service_healthy", COMPLETED):
        raise entry.error(f"the condition {condition!r} is unknown")
    is_required = "required" not in options or options["required"].flag()
    restarts = "restart" in options and options["restart"].flag()
    return Dependency(name, entry, condition, is_required, restarts)


def network_owner(fields: _Fields, services: Mapping[str, _Fields], project: Project) -> str:
    """Return the service whose network namespace a service joins, or an empty string.

    In the project shop, `network_mode: service:vpn` gives vpn. So does `container:shop-vpn-1`, or
    `container:` with vpn's `container_name`. A container outside the project gives "".
    """
    mode = fields["network_mode"].text() if "network_mode" in fields else ""
    kind, _, target = mode.partition(":")
    if kind == "container":
        for name, other in services.items():
            given = other.get("container_name")
            container_name = given.text() if given else f"{project.name}-{name}-1"
            if target == container_name:
                return name
    return target if kind == "service" else ""


def network_mode_for(owner: str, project: Project) -> str:
    """Return the field `NetworkMode` that joins a service's first container."""
    instance = Description(id_prefix=f"{project.name}-").instance_id(owner, 1)
    return f"container:{podman_name(instance)}"


def states_restart(fields: _Fields) -> bool:
    return "restart" in fields or (
        "deploy" in fields and "restart_policy" in fields["deploy"].entries()
    )


def may_be_job(fields: _Fields, *, is_needed: bool) -> bool:
    """Return whether a service may be meant to do its work and exit, unlike a server.

    A service with a restart policy, `ports` or `expose` never is. Otherwise, one with its own
    command or entrypoint may be, such as `command: ./seed.sh`. One that runs its image's default
    command may be too, unless it has a health check or another service depends on it (`is_needed`).
    """
    if states_restart(fields) or fields.keys() & {"ports", "expose"}:
        return False
    has_command = "command" in fields or "entrypoint" in fields
    return has_command or not (is_needed or "healthcheck" in fields)


def image_of(name: str, value: Value, fields: _Fields, project: Project) -> str:
    """Return the name of a service's image. A built one gets the name that podman gives it."""
    given = fields["image"].text() if "image" in fields else ""
    if "build" not in fields and not given:
        raise value.error("it needs an image or a build")
    if "build" not in fields:
        return given
    with fields.get("image", value).located():
        own = re.sub(r"[^a-z0-9]+", "-", f"{project.name}-{name}".lower()).strip("-")
        return build_spec.full_tag(given or own)


def component(
    name: str, value: Value, fields: _Fields, project: Project, **derived_fields: object
) -> Component:
    """Return a service's component.

    `derived_fields` are the fields that the caller has worked out from the whole project, such as
    `Image` and `DependsOn`. `Once` among them says that the service is a job, which runs and exits.
    """
    translated: dict[str, Any] = dict(derived_fields)

    def put(new: Mapping[str, object], place: Value) -> None:
        """Add fields that come from one place in the file, if they are valid and allowed."""
        with place.collected():
            _check_host_access(
                new, place, project, has_sibling_network="NetworkMode" in derived_fields
            )
            translated.update({**new, **derived_fields})  # The derived fields always win.

    # `deploy` comes last, because it overrides other keys.
    for key, entry in sorted(fields.items(), key=lambda pair: pair[0] == "deploy"):
        with entry.collected():
            for new, place in _fields_of_key(key, entry):
                put(new, place)
    _allow_low_ports(translated)
    if (container_name := fields.get("container_name")) and container_name.text():
        with container_name.collected():
            _add_name_label(translated, container_name)
    # The timing of podman's own periodic check is stored in a label; see `HEALTH_LABEL`.
    if "HealthCheck" in translated and (timing := _health_timing(fields["healthcheck"])):
        translated["Labels"] = [*translated.get("Labels", ()), HEALTH_LABEL + timing]
    ports = _ports(fields, translated.get("NetworkMode", ""))
    with fields.get("ports", value).collected():
        translated["PublicPorts"] = documents.ports_to_json(ports.distinct())
    with value.collected():
        put({"Networks": _networks(value, fields, project, ports)}, fields.get("networks", value))
    storage = _storage(fields, project)
    mounts = {
        "Volumes": storage.volumes,
        "Secrets": storage.secrets,
        "Tmpfs": [*translated.get("Tmpfs", ()), *storage.tmpfs],
        "MountOptions": storage.mount_options,
        "VolumeOptions": storage.volume_options,
    }
    put(mounts, fields.get("volumes", value))
    with value.collected():
        # Variables may come from files or from the shell, and may be secrets. gear never prints the
        # field `FileVariables`, so all of them go there.
        translated["FileVariables"] = documents.variables_to_json(_environment(fields))
    build = None
    with value.collected():
        build = _build(fields["build"]) if "build" in fields else None
    return replace(
        file_format.component_from_json({"Name": check_name(name, "service name"), **translated}),
        build=build,
        create_paths=tuple(storage.create_paths),
        mounted_files=tuple(storage.mounted_files),
        filled_paths=tuple(storage.filled_paths),
        port_ranges=ports.ranges,
    )


def _check_host_access(
    new: Mapping[str, object], place: Value, project: Project, *, has_sibling_network: bool
) -> None:
    """Raise an error if the fields `new` reach outside the project, and that is not allowed.

    Joining the network of a *sibling*, another service of the project, is always allowed. That
    service has no more access than the file has been allowed.
    """
    joins_sibling = "NetworkMode" in new and has_sibling_network
    is_allowed = project.allows_host_access or joins_sibling
    if settings.from_json(new).host_access and not is_allowed:
        is_joining = new.get("NetworkMode", "host") != "host"
        what = "another container's network" if is_joining else "the host"
        raise place.error(f"this gives access to {what}", file_format.HOST_ACCESS_HINT)


def _allow_low_ports(translated: dict[str, Any]) -> None:
    sysctls = translated.get("Sysctls", [])
    sets_lowest_port = any(text.startswith(_LOWEST_PORT) for text in sysctls)
    if not (translated.get("NetworkMode") or sets_lowest_port):
        translated["Sysctls"] = [*sysctls, f"{_LOWEST_PORT}=0"]


def _add_name_label(translated: dict[str, Any], container_name: Value) -> None:
    label = NAME_LABEL + check_name(container_name.text())
    if translated.get("Count", 1) > 1:
        container_name.warn("several containers cannot have this name, except in their networks")
    elif not translated["Once"]:  # A job's container is temporary, and gets no name.
        translated["Labels"] = [*translated.get("Labels", ()), label]


def _fields_of_key(key: str, value: Value) -> Iterator[tuple[dict[str, Any], Value]]:
    """Yield the fields that follow from one key alone, each with the `Value` that it came from."""
    if key in ("command", "entrypoint", "labels"):
        _warn_of_secrets(value)
    if key in _SETTINGS:
        name, read = _SETTINGS[key]
        yield {name: read(value)}, value
    match key:
        case "scale":
            yield {"Count": value.integer()}, value
        case "deploy":
            yield from (({name: item}, place) for name, item, place in _deploy(value))
        case "healthcheck":
            yield _health(value), value
        case "security_opt":
            yield _security(value), value
        case "pull_policy":
            yield {"Pull": value.text() == "always"}, value
            if value.text() not in ("always", "missing", "if_not_present", "build"):
                value.warn("gear pulls an image if no host has it, or with --pull")
        case "network_mode" if value.text() in ("host", "none"):
            yield {"NetworkMode": value.text()}, value
        case "network_mode" if value.text().startswith(("service:", "container:")):
            yield {"NetworkMode": f"container:{value.text().partition(':')[2]}"}, value
        case "network_mode" if value.text() not in ("", "bridge", "default"):
            value.refuse(
                "gear supports the modes host, none, bridge, service:NAME and container:NAME",
                "list a network under networks",
            )


def _warn_of_secrets(value: Value) -> None:
    """Warn if a variable that looks like a secret gets into a value that is not kept private.

    An example is `command: serve --token ${API_TOKEN}`. A variable looks like a secret if its name
    matches `_SECRET_NAME`, or if its value is a URL with a password.
    """

    def is_secret(name: str) -> bool:
        return bool(
            _SECRET_NAME.search(name) or re.search("://[^/]*:[^/]*@", value.file.variables[name])
        )

    names = list(filter(is_secret, value.variables_used()))
    if names:
        value.warn(
            f"the value of {', '.join(dict.fromkeys(names))} appears in gear's output, and"
            " in a unit"
            " that all users of the host can read; pass a secret in environment or secrets"
        )


def _deploy(value: Value) -> Iterator[tuple[str, object, Value]]:
    """Yield the fields that follow from the key `deploy`, each with its value and its place."""
    harmless = ("labels", "mode", "placement", "rollback_config", "update_config")
    fields = value.fields(("replicas", "resources", "restart_policy"), harmless)
    if replicas := fields.get("replicas"):
        yield "Count", replicas.integer(), replicas
    if policy := fields.get("restart_policy"):
        ignored = ("delay", "max_attempts", "window")
        for condition in policy.fields(("condition",), harmless=ignored).values():
            yield "Restart", _restart(condition), condition
    resources = (
        fields["resources"].fields(("limits", "reservations")) if "resources" in fields else {}
    )
    if "reservations" in resources:
        # Reservations are not translated. This call only warns of them.
        resources["reservations"].fields((), harmless=("cpus", "memory"))
    limits = (
        resources["limits"].fields(("cpus", "memory"), ("pids",)) if "limits" in resources else {}
    )
    for key, limit in limits.items():
        if key == "cpus":
            yield "Cpus", _number(limit), limit
        else:
            yield "Memory", limit.text(), limit


def _health(value: Value) -> dict[str, Any]:
    """Return the fields for the key `healthcheck`.

    gear repeats the check until the container is healthy or a timeout has passed. The timeout is
    the time after which Docker would call the container unhealthy. With Docker's defaults, that is
    3 retries of 30 + 30 seconds, or 180 seconds. It is at least gear's default, and at most an
    hour.
    """
    times = dict(_HEALTH_TIMES)
    fields = value.fields(_HEALTH_KEYS)
    times |= {key: fields[key].seconds() for key in times if key in fields}
    retries = fields["retries"].integer() if "retries" in fields else 3
    seconds = times["start_period"] + retries * (times["interval"] + times["timeout"])
    check: dict[str, Any] = {
        "Timeout": min(max(math.ceil(seconds), DEFAULT_HEALTH_TIMEOUT_S), 3600)
    }
    words: list[str] = []
    if test := fields.get("test"):
        _warn_of_secrets(test)
        words = test.texts() if test.is_list else ["CMD-SHELL", test.text()]
    if words == ["NONE"] or ("disable" in fields and fields["disable"].flag()):
        return {"NoHealthCheck": True}
    match words:
        case []:
            return {"HealthCheck": check}
        case ["CMD", _, *_]:
            return {"HealthCheck": check, "HealthArguments": words[1:]}
        case ["CMD-SHELL", _, *_]:
            return {"HealthCheck": check | {"Command": " ".join(words[1:])}}
    raise (test or value).error("a test's list starts with CMD or CMD-SHELL, and has a command")


def _health_timing(value: Value) -> str:
    """Return the timing that the key `healthcheck` states, such as `interval=5s retries=10`.

    As in Docker, 0 means the default, so such a value is left out.
    """
    fields = value.fields(_HEALTH_KEYS)
    if "start_interval" in fields:
        fields["start_interval"].warn("podman checks at `interval` during the start period too")
    seconds = {key: fields[key].seconds() for key in _HEALTH_TIMES if key in fields}
    if seconds.get("timeout"):
        seconds["timeout"] = max(seconds["timeout"], 1)  # podman takes no shorter one.
    words = [f"{key.replace('_', '-')}={time:.3f}s" for key, time in seconds.items() if time > 0]
    if "retries" in fields and fields["retries"].integer() > 0:
        words.append(f"retries={fields['retries'].integer()}")
    return " ".join(words).replace(".000s", "s")


def _networks(
    service: Value, fields: _Fields, project: Project, ports: networking.PublishedPorts
) -> list[dict[str, Any]]:
    """Return the field `Networks`, and note in `project` the networks that need IPv6."""
    if (mode := fields.get("network_mode")) and mode.text():
        if "networks" in fields:
            mode.refuse("a service cannot have both network_mode and networks")
        return []
    networks = networking.joined(service, fields, project.networks)
    if ports.has_ipv6:
        fields["ports"].warn(
            "the service must listen on IPv6 itself; in its networks, a port without an address or"
            " with 0.0.0.0 is then open on IPv6 too"
        )
        routed = (network for network in networks if not network.get("Internal"))
        project.ipv6_networks.update(network["Name"] for network in routed)
    return networks


def _storage(fields: _Fields, project: Project) -> Storage:
    storage = Storage(project.volumes)
    for item in last_per_target(fields["volumes"]) if "volumes" in fields else ():
        with item.collected():
            storage.add_volume(item)
    for kind, declared in (("secrets", project.secrets), ("configs", project.configs)):
        for item in fields[kind].items() if kind in fields else ():
            with item.collected():
                storage.add_file(item, kind, declared)
    return storage


def _ports(fields: _Fields, network_mode: str) -> networking.PublishedPorts:
    ports = networking.PublishedPorts()
    if "ports" in fields and network_mode.startswith("container:"):
        for item in fields["ports"].items():
            item.refuse("the service has another one's network", "publish the port there")
    elif "ports" in fields and network_mode:
        fields["ports"].warn(f"as in Compose, they have no effect with network_mode {network_mode}")
    elif "ports" in fields:
        for item in fields["ports"].items():
            with item.collected():
                ports.add(item)
    return ports


def _with_known_values(value: Value) -> dict[str, str]:
    """Read an `environment` or a build's `args`, and fill in the names that have no value.

    A bare name such as `TZ` gets its value from the shell or the project's `.env`. If neither has
    it, it is left out.

    A file that the project includes has a `.env` of its own. As in Compose, an `environment` that
    is written as a list (`- TZ`) looks there too, through `file.variables`. A mapping (`TZ:`) and a
    build's `args` see only the project's variables, which are `document.variables`.
    """
    uses_included_env = value.is_list and value.path.endswith(".environment")
    pairs = {}
    for part in value.items() if uses_included_env else [value]:
        known = part.file.variables if uses_included_env else part.document.variables
        for name, text in part.pairs().items():
            pairs[name] = known.get(name) if text is None else text
    return {name: text for name, text in pairs.items() if text is not None}


def _environment(fields: _Fields) -> dict[str, str]:
    """Return a service's variables: those of its `env_file`s, overridden by `environment`."""
    own = fields.get("environment")
    given = _with_known_values(own) if own else {}
    from_files: dict[str, str] = {}
    for path, (item, options) in _env_files(fields).items():
        with item.collected():
            if "required" in options and not options["required"].flag() and not path.exists():
                continue
            text = item.file.neighbours.text(str(path))
            known = given | item.document.variables
            if "format" not in options:
                from_files = variables.parse_file(
                    text, str(path), known, item.document.warn, from_files
                )
            elif options["format"].text() == "raw":
                from_files |= variables.parse_raw_file(text, known)
            else:
                options["format"].refuse("the only format is raw")
    # If `environment` lists a bare `TZ` that neither the shell nor `.env` sets, the container gets
    # no TZ at all, even if an `env_file` has one.
    named = own.pairs() if own else {}
    return {name: text for name, text in from_files.items() if name not in named} | given


def _env_files(fields: _Fields) -> dict[Path, tuple[Value, dict[str, Value]]]:
    """Return each entry of `env_file` with its options, by path."""
    files = {}
    for item in fields["env_file"].items() if "env_file" in fields else ():
        options = item.fields(("path", "required", "format")) if item.is_mapping else {"path": item}
        with item.collected():
            name = options["path"].text() if "path" in options else ""
            files[item.file.neighbours.path(name)] = item, options
    return files


def _build(value: Value) -> Build:
    harmless = (
        "cache_from",
        "cache_to",
        "labels",
        "no_cache",
        "platforms",
        "pull",
        "tags",
        "shm_size",
    )
    known = ("context", "dockerfile", "target", "args")
    fields = value.fields(known, harmless) if value.is_mapping else {"context": value}
    context, file, target = (
        fields[key].text() if key in fields else "" for key in ("context", "dockerfile", "target")
    )
    place = fields.get("context", value)
    if "://" in context or context.startswith("git@"):
        raise place.error("gear builds only from a directory", "build the URL with `gear build`")
    with place.located():
        # A context is relative to the file that names it. The default is the project's directory.
        files = place.file.neighbours if context else place.file.project_files
        directory = files.path(context or ".")
    names = [file] if file else ["Dockerfile", "Containerfile"]
    path = next((directory / name for name in names if (directory / name).is_file()), None)
    if not path:
        raise place.error(f"{directory / names[0]} does not exist")
    if not path.resolve().is_relative_to(directory.resolve()):
        raise fields.get("dockerfile", place).error("the Dockerfile must be inside the context")
    arguments = _with_known_values(fields["args"]) if "args" in fields else {}
    inside = str(path.resolve().relative_to(directory.resolve()))
    return Build(directory, inside, target, tuple(arguments.items()))
