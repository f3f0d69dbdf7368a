"""The target `container_image` and its fields."""

from __future__ import annotations

from dataclasses import dataclass

from pants.core.goals.package import OutputPathField
from pants.engine.target import (
    COMMON_TARGET_FIELDS,
    BoolField,
    Dependencies,
    DictStringToStringField,
    MultipleSourcesField,
    StringField,
    Target,
)


class ImageSourcesField(MultipleSourcesField):
    default = ("**",)
    uses_source_roots = False
    help = "The files of the build context, including the Containerfile."


class ContextField(StringField):
    alias = "context"
    default = "."
    value: str
    help = "The directory of the build context, relative to the BUILD file."


class ContainerfileField(StringField):
    alias = "containerfile"
    help = "The Containerfile's path in the context. The default is Containerfile or Dockerfile."


class TagField(StringField):
    alias = "tag"
    help = "The image's name in its archive. The default is localhost/NAME:latest."


class StageField(StringField):
    alias = "stage"
    help = "The stage to build. The default is the last one."


class BuildArgsField(DictStringToStringField):
    alias = "build_args"
    help = "Values for the Containerfile's ARG instructions."


class SystemField(BoolField):
    alias = "system"
    default = False
    help = "Whether to build a layer for a brand's root slot instead of an image."


class ImageDependenciesField(Dependencies):
    help = "Images, steps and `files` targets. FROM and `--from` refer to them by target name."


class ContainerImage(Target):
    alias = "container_image"
    core_fields = (
        *COMMON_TARGET_FIELDS,
        ImageSourcesField,
        ImageDependenciesField,
        ContextField,
        ContainerfileField,
        TagField,
        StageField,
        BuildArgsField,
        SystemField,
        OutputPathField,
    )
    help = "A reproducible container image, built from a Containerfile without a network."


@dataclass(frozen=True)
class ImageRequest:
    """A request for the outputs of a `container_image`."""

    target: Target
