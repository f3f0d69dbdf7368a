"""What the user asks of `gear deploy`, and what came of it, whether on hosts or with fleet."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import KW_ONLY, dataclass, field, replace
from typing import Any, NamedTuple

from services.containers.api.errors import ApiError, Slow
from services.containers.client import Host
from services.containers.deploy import record as records
from services.containers.deploy.description import Description
from services.containers.deploy.record import Record
from services.containers.model.data_rules import Override
from services.containers.model.link import Link
from services.lib.errors import StrakeError

DEFAULT_TIMEOUT_S = 300
"""How long to wait for a download, or for a fleet unit, if the user passes no `--timeout`."""


@dataclass(frozen=True, slots=True)
class DeployRequest:
    """The description in a deployment file, and the options of the command."""

    description: Description
    file_name: str
    """The name for a new deployment whose description has none."""
    hosts: Sequence[Host] = ()
    _: KW_ONLY
    moves: Mapping[str, Host] = field(default_factory=dict)
    """The host that `--move` names for each instance."""
    abandoned: Sequence[Host] = ()
    """The hosts that are gone for good, and are not contacted."""
    isolate: bool = False
    rollback: bool = False
    remove: bool = False
    dry_run: bool = False
    remove_volumes: bool = False
    timeout: int = 0
    """How many seconds to wait for each container, or 0 if the user has passed no `--timeout`."""
    origin: str = ""
    """The file's full path or URL."""
    has_derived_name: bool = False
    """Whether the description's name is only that of its directory."""
    has_chosen_name: bool = False
    """Whether the user has passed `--name`."""
    pull: bool = False
    services: frozenset[str] = frozenset()
    """The only services of a project that may change, besides its jobs. If empty, all may."""
    links: Mapping[str, tuple[Link, ...]] = field(default_factory=dict)
    """The links that `gear link` gives to instances of a project."""
    recreated: frozenset[str] = frozenset()
    """The services that are replaced even if nothing differs."""
    is_scheduled: bool = False
    """Whether a timer, not the user, asks for `pull`. A rejected image is then not tried again."""
    overrides: frozenset[Override] = frozenset()
    warnings: Sequence[str] = ()
    """The warnings that reading the file has given."""
    rollback_command: str = ""
    """The command line that rolls this deployment back, for hints."""

    @property
    def amends(self) -> bool:
        """Whether the request only changes something of named services, such as a variable."""
        return bool(self.services) and not (self.pull or self.rollback)

    def target(self, record: Record, installed: Collection[str] = ()) -> Description:
        """Return the description to deploy. Raises ApiError if there is nothing to go back to.

        Args:
            installed: the names of the hosts' containers. A Compose service whose profile is not
                active stays in the description if one of these containers belongs to it.
        """
        # `--remove --volumes` also works after an earlier `--remove`, as long as the hosts still
        # store a record. A record that has never been stored has the serial 0.
        has_volumes = self.remove_volumes and record.serial
        is_known = record.current or record.claims or has_volumes
        if (self.rollback or self.remove) and not is_known:
            raise records.unknown(record.name)
        if self.remove:
            return Description(name=record.name)
        if self.rollback:
            return self._limited(record.rollback_target().description)
        wanted = self.description.isolated(self._isolated(record))
        old = record.deployed.components
        kept = _kept_inactive(wanted, record.deployed, installed)
        components = dict(wanted.components) | {name: old[name] for name in sorted(kept)}
        # Drop the dependencies on services that are left out, and carry over the variables from
        # `gear set-env`, unless this request is itself such an amendment.
        if wanted.is_project:
            for name, component in components.items():
                needs = tuple(other for other in component.depends_on if other in components)
                components[name] = replace(component, depends_on=needs)
                if name in old and not self.amends:
                    components[name] = components[name].with_additions_of(old[name])
        return self._limited(replace(wanted, components=components, name=record.name))

    def _isolated(self, record: Record) -> Iterator[str]:
        # A component that was deployed with `--isolate` stays isolated if a later run lacks that
        # flag. Only an explicit `Isolate` in the file turns its user namespace off again.
        old = record.deployed.components
        return (
            name
            for name, component in self.description.components.items()
            if self.isolate
            or (not component.states_isolation and name in old and old[name].template.isolate)
        )

    def _limited(self, wanted: Description) -> Description:
        """Return a description in which the services that were not named are inactive."""
        if not self.services:
            return wanted
        others = {name for name, component in wanted.components.items() if not component.is_job}
        return replace(wanted, inactive=wanted.inactive | (others - self.services))

    def ignored_images(self, record: Record) -> Iterator[str]:
        """Yield a warning for each instance whose `Image` seems to have been edited.

        A result file repeats a component's `Image` in each instance, where changing it has no
        effect. An instance's image counts as edited if it is neither the new nor the deployed one
        of its component.
        """
        if self.rollback or self.remove:
            return
        old = record.deployed.components
        for instance in self.description.instances:
            name = instance.component
            known = [
                version[name].template.image
                for version in (self.description.components, old)
                if name in version
            ]
            if instance.image and known and instance.image not in known:
                yield f"{instance.id} runs the Image of its container {name}, not {instance.image}"


def _kept_inactive(
    wanted: Description, deployed: Description, installed: Collection[str]
) -> frozenset[str]:
    # The services of inactive profiles keep the definition with which they were deployed.
    kept = wanted.inactive & {
        instance.component for instance in deployed.instances if instance.id in installed
    }
    # So do their release steps, which have no containers.
    needed = {name for service in kept for name in deployed.dependencies_of(service)}
    kept |= {name for name in needed & wanted.inactive if deployed.components[name].is_job}
    return kept


class Report(NamedTuple):
    """What a run has done, or what a dry run would do."""

    deployed: Description
    """The deployment, with a host's name, and not its machine ID, in each instance's `on`."""
    steps: Sequence[Mapping[str, Any]]
    warnings: Sequence[str] = ()


def explain_slow(error: Slow, request: DeployRequest, after: Record, *, has_changed: bool) -> Slow:
    """Return an error that says how to go on, and how to go back.

    `after` is the record that has been saved. `has_changed` is false if the run has only started
    existing containers, so that there is nothing to go back from. A first deployment has no
    previous version, so its way back is `--remove`.
    """
    hint = "when it is healthy, deploy again to finish, perhaps with --timeout"
    way_back = request.rollback_command if has_changed else ""
    if not after.previous:
        way_back = way_back.replace("--rollback", "--remove")
    return Slow(error.message, f"{hint}; or go back" if way_back else hint, command=way_back)


def explain_rollback(error: BaseException, failures: Sequence[StrakeError]) -> None:
    """Add to an error that the deployment was undone. Raises ApiError if that has failed too."""
    cause = error.message if isinstance(error, StrakeError) else "the command was interrupted"
    if failures:
        message = f"{cause}; the rollback failed too: {failures[0].message}"
        raise ApiError(message, "repair that, and deploy again") from error
    if isinstance(error, StrakeError):
        error.message = f"{cause}; the deployment was rolled back"
