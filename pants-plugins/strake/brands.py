"""The targets of a vendor's brand, which come from its brand.toml instead of a BUILD file.

The macro `brand_targets` in build-support/macros.py turns the settings into targets. The settings
are not validated here: `./strake` does that before a build, and so does each step that reads them.
"""

from __future__ import annotations

import json
import logging
import os
from collections.abc import Iterable
from dataclasses import dataclass

import tomli
from pants.base.exceptions import MappingError
from pants.engine.env_vars import EnvironmentVars
from pants.engine.fs import DigestContents, PathGlobs, Paths
from pants.engine.internals.defaults import BuildFileDefaults, BuildFileDefaultsParserState
from pants.engine.internals.parser import BuildFilePreludeSymbols, Parser
from pants.engine.internals.synthetic_targets import (
    SyntheticAddressMap,
    SyntheticAddressMaps,
    SyntheticTargetsRequest,
)
from pants.engine.rules import Get, Rule, collect_rules, rule
from pants.engine.target import RegisteredTargetTypes
from pants.engine.unions import UnionMembership, UnionRule
from pants.init.bootstrap_scheduler import BootstrapStatus

_log = logging.getLogger(__name__)

# The targets of the default brand are defined next to their inputs.
_SETTINGS = PathGlobs(["os/brands/*/brand.toml", "!os/brands/strake/brand.toml"])
_CONTAINERFILES = PathGlobs(["os/brands/*/Containerfile"])


@dataclass(frozen=True)
class BrandTargetsRequest(SyntheticTargetsRequest):
    path: str = SyntheticTargetsRequest.SINGLE_REQUEST_FOR_ALL_TARGETS


@rule
async def brand_targets(
    request: BrandTargetsRequest,
    parser: Parser,
    macros: BuildFilePreludeSymbols,
    bootstrap: BootstrapStatus,
    target_types: RegisteredTargetTypes,
    unions: UnionMembership,
) -> SyntheticAddressMaps:
    """Return the targets of all brands. One with unusable settings has none, and stops no other."""
    brands = await Get(DigestContents, PathGlobs, _SETTINGS)
    containerfiles = await Get(Paths, PathGlobs, _CONTAINERFILES)
    found = []
    for file in brands:
        directory = os.path.dirname(file.path)
        has_containerfile = f"{directory}/Containerfile" in containerfiles.files
        defaults = BuildFileDefaultsParserState.create(
            directory, BuildFileDefaults({}), target_types, unions
        )
        try:
            call = f"brand_targets({_literal(file.content)}, has_containerfile={has_containerfile})"
            targets = SyntheticAddressMap.parse(
                file.path,
                call,
                parser,
                macros,
                EnvironmentVars(),
                bootstrap.in_progress,
                defaults,
                dependents_rules=None,
                dependencies_rules=None,
            )
        except (ValueError, MappingError) as error:
            _log.warning(
                "%s has no targets, because its brand.toml is invalid: %s", directory, error
            )
        else:
            found.append(SyntheticAddressMap(targets.path, targets.name_to_target_adaptor))
    return SyntheticAddressMaps(found)


def _literal(content: bytes) -> str:
    """Return a TOML document as a Python literal, with its dates as strings."""
    text = content.decode("utf-8-sig").replace("\r\n", "\n").replace("\r", "\n")
    return repr(json.loads(json.dumps(tomli.loads(text), default=str)))


def rules() -> Iterable[Rule | UnionRule]:
    return [*collect_rules(), *BrandTargetsRequest.rules()]
