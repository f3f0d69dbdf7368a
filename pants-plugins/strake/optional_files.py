"""The target `optional_files`, for macros that list files which a user may or may not have."""

from __future__ import annotations

from pants.core.target_types import FilesGeneratingSourcesField, FilesGeneratorTarget
from pants.engine.fs import PathGlobs
from pants.engine.target import COMMON_TARGET_FIELDS
from pants.option.global_options import UnmatchedBuildFileGlobs


class OptionalSourcesField(FilesGeneratingSourcesField):
    def path_globs(self, unmatched_build_file_globs: UnmatchedBuildFileGlobs) -> PathGlobs:
        return super().path_globs(UnmatchedBuildFileGlobs.ignore())


class OptionalFiles(FilesGeneratorTarget):
    alias = "optional_files"
    core_fields = (*COMMON_TARGET_FIELDS, OptionalSourcesField)
    help = "Like `files`, but without a warning about a glob that matches nothing."
