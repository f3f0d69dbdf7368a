"""Decide which image each instance gets, build those of the deployment, and track failed ones."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from services.containers.api.messages import Progress
from services.containers.client import Client
from services.containers.deploy import (
    images,
)
from services.containers.deploy.description import Component, Description, Instance
from services.containers.deploy.images import ImageSource
from services.containers.deploy.plan import Action, Step
from services.containers.deploy.record import Record
from services.containers.deploy.request import DeployRequest
from services.containers.deploy.survey import SurveyedHost

Supplies = dict[tuple[str, str], ImageSource]
"""Where each machine gets each image, by machine ID and image name."""


@dataclass(frozen=True)
class ImagePlan:
    client: Client
    request: DeployRequest
    wanted: Description
    record: Record
    machines: Mapping[str, SurveyedHost]
    say: Progress

    def supplies(self) -> Supplies:
        return {
            (instance.on, self.image_name(instance)): self._supply(instance)
            for instance in self.wanted.instances
        }

    def image_name(self, instance: Instance) -> str:
        """Return the image of an instance. A rollback goes by ID, because tags move."""
        if self.request.rollback:
            return self.record.rollback_target().image_ids[instance.id]
        return self.wanted.components[instance.component].template.image

    def _supply(self, instance: Instance) -> ImageSource:
        name = self.image_name(instance)
        components = self.wanted.components.values()
        pull = any(
            self._is_pulled(component)
            for component in components
            if component.template.image == name
        )
        machine = self.machines[instance.on]
        return images.supply(
            machine, name, self.machines.values(), pull and not self.request.rollback
        )

    def _is_pulled(self, component: Component) -> bool:
        """Return whether a component's tag is looked up in its registry again.

        If the request names services, only those and the jobs that they depend on are pulled. If it
        only amends them, as `gear set-env` does, nothing is.
        """
        if not (named := self.request.services):
            return self.request.pull or component.pull
        if self.request.amends:
            return False
        needed = {name for service in named for name in self.wanted.dependencies_of(service)}
        return component.name in named or (component.is_job and component.name in needed)

    def build(self) -> Supplies:
        """Build the deployment's images, and return where each machine gets them.

        An image is built once for each architecture that runs it. If an instance moves from host1
        to host2, its image is built on host1 and then copied. host1's build cache gives unchanged
        sources the same image ID as before, so the move does not also become an update.
        """
        was_on = {instance.id: instance.on for instance in self.record.deployed.instances}
        # By image name and architecture: the machine that has built the image, and the image's ID.
        built: dict[tuple[str, str], tuple[SurveyedHost, str]] = {}
        for instance in self.wanted.instances:
            component = self.wanted.components[instance.component]
            target = self.machines[instance.on]
            name = component.template.image
            if component.build and (name, target.architecture) not in built:
                from services.containers.deploy import builds  # tarfile is slow to load.

                previous_host = self.machines.get(was_on.get(instance.id, ""), target)
                machine = (
                    previous_host if previous_host.architecture == target.architecture else target
                )
                image_id = builds.run(self.client, machine.host, name, component.build, self.say)
                built[name, target.architecture] = (machine, image_id)
        supplies = {}
        for instance in self.wanted.instances:
            name = self.image_name(instance)
            target = self.machines[instance.on]
            if (name, target.architecture) in built:
                machine, image_id = built[name, target.architecture]
                source = None if machine is target else machine.host
                supplies[target.id, name] = ImageSource(target, name, image_id, source, built=True)
        return supplies

    def unknown_images(self, supplies: Supplies) -> Iterator[str]:
        """Yield a warning for each image whose result a dry run cannot know."""
        components = self.wanted.components.values()
        built = {
            component.template.image: component.build.context
            for component in components
            if component.build
        }
        for name, context in built.items():
            yield f"{name} would be built from {context}, which may change more containers"
        not_built = {
            supply.name: supply for supply in supplies.values() if supply.name not in built
        }
        for name, supply in not_built.items():
            if not supply.id:
                yield f"no host has the image {name}, so it must be pulled"
            elif supply.fresh:
                yield f"{name} would be pulled again, which may change more containers"

    def kept_images(self, ids: dict[str, str]) -> dict[str, str]:
        """Return the present image ID of each instance whose tag names a rejected image.

        For example, `--pull` has fetched a new app:latest, which failed and was undone. The record
        then lists that image as *rejected*, but the tag on the host still names it. A plain `gear
        deploy` must not try it again, so the instance keeps the image that it runs.

        This does not apply if the user asks for the image: with `--pull`, with the component's own
        `pull`, by building it, or by changing its name in the file. `ids` has the ID that each
        instance's tag names now. A pull that a timer has started does not count as asking.

        A request that only amends a project, as `gear set-env` does, follows no tag at all.
        """
        current = self.record.current
        asks_for_newest = self.request.pull and not self.request.is_scheduled
        if not current or asks_for_newest or self.request.rollback:
            return {}
        placed = {(instance.id, instance.on) for instance in current.description.instances}
        kept = {}
        for instance in self.wanted.instances:
            may_keep = self.request.amends or ids[instance.id] in self.record.rejected_images
            has_not_moved = (instance.id, instance.on) in placed
            if (
                may_keep
                and has_not_moved
                and not self._wants_new_image(instance, current.description)
            ):
                kept[instance.id] = current.image_ids[instance.id]
        return kept

    def _wants_new_image(self, instance: Instance, deployed: Description) -> bool:
        component = self.wanted.components[instance.component]
        old = deployed.components.get(instance.component)
        image = self.machines[instance.on].images.get(component.template.image)
        if not old or old.template.image != component.template.image:
            return True
        is_asked_for = component.pull or component.build or (image and image.built)
        return bool(is_asked_for) and not self.request.amends

    def rejected_images(self, steps: Sequence[Step], *, is_undone: bool) -> frozenset[str]:
        """Return the record's rejected images for the time after this run. See `kept_images`.

        - If a run with `--pull` is undone, the new images that it has tried become rejected.
        - After a rollback from image B to image A, B is rejected, unless it was built locally
          (`localhost/`).
        - An image to which a successful run switches is no longer rejected.
        """
        rejected = self.record.rejected_images
        current = self.record.current
        old = set(current.image_ids.values()) if current else set()
        changes = [step for step in steps if step.action is not Action.KEEP]
        new = {step.container.image_id for step in changes if step.action is not Action.DELETE}
        if is_undone:
            return (rejected | (new - old)) if self.request.pull else rejected
        if not self.request.rollback:
            return rejected - new
        pulled = {
            step.installed.container.image_id
            for step in changes
            if step.installed and not step.installed.container.image.startswith("localhost/")
        }
        return (rejected | pulled) - new
