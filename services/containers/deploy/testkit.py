"""Hosts in memory that answer the requests of `gear deploy`."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field, replace
from hashlib import sha256
from typing import Any

from services.containers.api import routes
from services.containers.api.errors import ApiError, Conflict, NotFound, Unreachable
from services.containers.api.messages import Response
from services.containers.client import Client, Host, Outcome, parse_host
from services.containers.deploy import file_format, on_hosts
from services.containers.deploy.request import DeployRequest, Report
from services.containers.deploy.survey import Installed
from services.containers.lifecycle.deployments import deployed_images
from services.containers.model import documents
from services.containers.model.link import links_from_json
from services.lib.errors import StrakeError

Json = dict[str, Any]


def image_id(text: str) -> str:
    return sha256(text.encode()).hexdigest()


def component(name: str, *ports: int, to: str = "", **fields: object) -> Json:
    """Return an element of `Containers` whose image is `NAME:1`."""
    public = [{"Internal": port} for port in ports]
    links = [{"To": target} for target in to.split()]
    return {"Name": name, "Image": f"{name}:1", "PublicPorts": public, "Links": links, **fields}


@dataclass
class FakeHost:
    """Every name is in its registry, except `unknown:1`. The image `bad:1` is never healthy."""

    address: str
    is_up: bool = True
    containers: dict[str, Installed] = field(default_factory=dict)
    images: dict[str, Json] = field(default_factory=dict)
    volumes: dict[str, str] = field(default_factory=dict)
    records: dict[str, Json] = field(default_factory=dict)
    listening: set[int] = field(default_factory=set)
    previous: dict[str, Json | None] = field(default_factory=dict)
    """The version to which `gear rollback` would take each container."""
    pending: set[str] = field(default_factory=set)
    """The containers whose variables have changed since they started."""
    ran: list[str] = field(default_factory=list)
    """The containers whose release step or one-off command has run."""
    directories: dict[str, str] = field(default_factory=dict)
    """As in `volumes`, the text stands for the files. A longer one has been written later."""
    docker_volumes: list[str] = field(default_factory=list)
    level: int = documents.LEVEL
    architecture: str = "x86_64"

    def build(self, name: str, version: int) -> None:
        image = {"Id": image_id(f"{name} {version}"), "Created": version, "Built": True}
        self.images[name] = self.images[str(image["Id"])] = image

    def prune(self) -> None:
        """Remove the images that have no name, and that neither a container nor a record pins."""
        kept = {image["Id"] for name, image in self.images.items() if name != image["Id"]}
        kept |= {installed.container.image_id for installed in self.containers.values()}
        kept |= {version["Installed"]["ImageId"] for version in self.previous.values() if version}
        kept |= {pinned for record in self.records.values() for pinned in deployed_images(record)}
        self.images = {name: image for name, image in self.images.items() if image["Id"] in kept}

    def links(self, name: str) -> list[str]:
        return [link.compact for link in self.containers[name].container.links]

    def answer(self, method: str, path: list[str], body: Any, query: Json) -> Any:
        match method, path:
            case "GET", ["deployments"]:
                return self._survey()
            case "POST", ["deployments", "inspect"]:
                return self._inspect(body)
            case "POST", ["deployments", "pull"]:
                return {name: self._pull(name) for name in body["Images"]}
            case "POST", ["deployments", "check" | "verify" | "prepare"]:
                return {}
            case _, ["deployment", _, "lease"]:
                pass
            case "PUT", ["deployment", name]:
                self.records[name] = body
            case "DELETE", ["deployment", name]:
                self.records.pop(name, None)
            case "PUT", ["container", name]:
                self._install(name, body)
            case "POST", ["container", name, "run"]:
                if body["Image"] == "bad:1":
                    raise ApiError(f"{name} exited with status 1")
                self.ran.append(name)
            case "POST", ["container", name, "restart"]:
                self._change(name, started=True)
            case "PUT", ["container", name, state]:
                self._change(name, started=state == "started")
            case "DELETE", ["container", name]:
                self.previous.pop(name, None)
                if (old := self.containers.pop(name, None)) and query.get("volumes") == "1":
                    for mount in old.container.mounts:
                        self.volumes.pop(mount.source, None)
            case "POST", ["containers", "links"]:
                for item in body["Links"]:
                    self._change(item["Id"], links=links_from_json(item["NetworkLinks"]))
            case _:
                raise NotFound(f"no route {method} {path}")
        return None

    def _ports(self) -> dict[int, str]:
        published = self.containers.items()
        owners = {
            port.external: name
            for name, installed in published
            for port in installed.container.ports
        }
        return dict.fromkeys(self.listening, "") | owners

    def _survey(self) -> Json:
        identity = {
            "Machine": self.address,
            "Boot": self.address,
            "Architecture": self.architecture,
        }
        state = {"Containers": list(self.containers), "Deployments": self.records}
        return {
            **identity,
            **state,
            "Ports": self._ports(),
            "Level": self.level,
        }

    def _inspect(self, body: Json) -> Json:
        body = {"Containers": [], "Images": [], **body}
        containers = {
            name: {
                "Record": documents.to_record(installed),
                "Variables": variables,
                "Running": running,
            }
            for name, (installed, variables, running, *_) in self.containers.items()
            if name in body["Containers"]
        }
        for name, entry in containers.items():
            entry["History"] = {"Previous": self.previous.get(name)}
            entry["Pending"] = ["variables"] if name in self.pending else []
        contents = {source: [*self._contents(source), ""] for source in body.get("Contents", ())}
        mounts = [
            [name, installed.container.image, *mount, mount.path == "/data"]
            for name, installed in self.containers.items()
            for mount in installed.container.mounts
        ]
        return {
            "Mounts": mounts,
            "Containers": containers,
            "Images": {name: self.images[name] for name in body["Images"] if name in self.images},
            "Names": {},
            "Addresses": [f"{self.address}/24"],
            "Volumes": list(self.volumes),
            "DockerVolumes": self.docker_volumes,
            "Contents": contents,
            "LastWrites": {source: found[1] for source, found in contents.items()},
            "Places": {},
            "Losses": {},
            "Aliases": [
                [name, network.name, network.aliases]
                for name, installed in self.containers.items()
                for network in installed.container.settings.networks
            ],
        }

    def storage(self, source: str) -> dict[str, str]:
        return self.directories if source.startswith("/") else self.volumes

    def _contents(self, source: str) -> tuple[int, int, str]:
        text = self.storage(source).get(source, "")
        return (1, len(text), f"{id(self.storage(source))} {source}") if text else (0, 0, "")

    def _pull(self, name: str) -> str:
        if name == "unknown:1":
            raise NotFound(f"the image {name} cannot be pulled")
        image = self.images.setdefault(name, {"Id": image_id(name), "Created": 0, "Built": False})
        self.images[image["Id"]] = image
        return str(image["Id"])

    def _install(self, name: str, body: Json) -> None:
        request = documents.install_request(name, body)
        new = replace(request.container, has_stable_address=True)
        if any(self._ports().get(port.external, name) != name for port in new.ports):
            raise Conflict("a port is taken")
        if new.image == "bad:1":
            raise ApiError(f"{name} is unhealthy")
        new = replace(new, image_id=self.images[body.get("ImageId", new.image)]["Id"])
        old = self.containers.get(name)
        if "History" in body:
            self.previous[name] = body["History"]["Previous"]
        elif old and old.container.image_id != new.image_id:
            self.previous[name] = documents.to_record(old.container)
        if body.get("Release") and not body.get("SkipRelease"):
            self.ran.append(name)
        self.pending.discard(name)
        self.containers[name] = Installed(new, request.environment.variables or {}, new.started)
        for mount in new.mounts:
            if not mount.source.startswith("/"):
                self.volumes.setdefault(mount.source, "")

    def _change(self, name: str, **fields: Any) -> None:
        old = self.containers[name]
        new = replace(old.container, **fields)
        self.containers[name] = Installed(new, old.variables, new.started)


class FakeHosts(Client):
    """The hosts `one`, `two` and `three`, whose names only ssh knows. `localhost` is `here`."""

    def __init__(self) -> None:
        super().__init__()
        self.one, self.two, self.three = (FakeHost(f"10.0.0.{number}") for number in (1, 2, 3))
        self.here = self.one
        self.changes: list[str] = []
        """The requests of the last run that changed a container."""
        self.said: list[str] = []
        self.before_request: Callable[[str], None] = lambda request: None

    def named(self, host: Host) -> FakeHost:
        hosts = {"one": self.one, "two": self.two, "three": self.three}
        hosts |= {host.address: host for host in hosts.values()} | {"localhost": self.here}
        if not hosts[host.name].is_up:
            raise Unreachable(f"{host}: no route to host")
        return hosts[host.name]

    def request(
        self, host: Host, method: str, path: str, body: Any = None, **rest: Any
    ) -> Response:
        self.before_request(line := f"{host} {method} {path}")
        if path.startswith("/container"):
            self.changes.append(line)
        text = json.dumps(body)
        assert len(text) <= routes.find(method, path)[0].max_bytes
        body = json.loads(text)
        data = self.named(host).answer(method, path.split("/")[1:], body, rest.get("query") or {})
        return Response(json.loads(json.dumps(data)))

    def copy_image(self, client: Client, source: Host, target: Host, name: str) -> None:
        image = self.named(source).images[name]
        self.named(target).images |= {name: image, image["Id"]: image}

    def copy_volume(
        self,
        client: Client,
        source: Host,
        target: Host,
        name: str,
        replace: bool,
        live: bool = False,
    ) -> None:
        users = self.named(source).containers.values()
        self.before_request(f"{target} PUT /volume/{name}/archive")
        mounted = {
            m.source for installed in users for m in installed.container.mounts if installed.running
        }
        if name in mounted and not live:
            raise Conflict(f"the volume {name} is in use", "stop it first, or pass --live")
        self.named(target).volumes[name] = self.named(source).volumes[name]

    def deploy(self, file: Json | list[Json], hosts: str = "one two", **options: Any) -> Report:
        document = file if isinstance(file, dict) else {"Containers": file}
        name = options.pop("file_name", "app")
        options.setdefault("origin", f"/srv/{name}.json")
        request = DeployRequest(
            file_format.from_json(document), name, list(map(parse_host, hosts.split()))
        )
        self.changes.clear()
        self.said.clear()
        return on_hosts.deploy(self, replace(request, **options), self.said.append)

    def containers(self) -> list[dict[str, Installed]]:
        return [dict(host.containers) for host in (self.one, self.two, self.three)]

    def names(self) -> list[list[str]]:
        return list(map(sorted, self.containers()))


class Killed(BaseException):
    """The command has ended, so none of its further requests arrives."""


class SerialHosts(FakeHosts):
    """Without threads, an example runs the same way every time."""

    def each(self, items: Iterable[Any], function: Callable[[Any], Any]) -> list[Outcome[Any, Any]]:
        outcomes: list[Outcome[Any, Any]] = []
        for item in items:
            try:
                outcomes.append(Outcome(item, function(item)))
            except StrakeError as error:
                outcomes.append(Outcome(item, error=error))
        return outcomes
