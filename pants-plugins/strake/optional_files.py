"""The target `optional_files`, for macros that list files which a user may or may not have."""

from __future__ import annotations

from pants.core.target_types import (
    FilesGeneratingSourcesField,
    FilesGeneratorTarget,
    FilesOverridesField,
)
from pants.engine.fs import PathGlobs
from pants.engine.target import COMMON_TARGET_FIELDS
from pants.option.global_options import UnmatchedBuildFileGlobs


class OptionalSourcesField(FilesGeneratingSourcesField):
    # The method is marked final, but Pants' own setting for this covers only default globs.
    def path_globs(  # type: ignore[misc]
        self, unmatched_build_file_globs: UnmatchedBuildFileGlobs
    ) -> PathGlobs:
        return super().path_globs(UnmatchedBuildFileGlobs.ignore())


class OptionalFiles(FilesGeneratorTarget):
    alias = "optional_files"
    core_fields = (*COMMON_TARGET_FIELDS, OptionalSourcesField, FilesOverridesField)
    help = "Like `files`, but without a warning about a glob that matches nothing."
