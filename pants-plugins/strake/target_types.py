"""The target `strake_step` and its fields.

A *step* is a Python program that runs offline in a sandbox, reads its inputs from /in, and writes
its outputs to /out. The sandbox's root file system is the *tools tree*, which is unpacked from
Debian packages. The *driver*, `tools.sandbox.step`, sets up the sandbox and starts the program. A
step's *payload* is Python code that it packages, for example into an image, and does not run.
"""

from __future__ import annotations

import json
from typing import Any, Optional

from pants.core.goals.package import OutputPathField
from pants.engine.addresses import Address
from pants.engine.target import (
    COMMON_TARGET_FIELDS,
    BoolField,
    Dependencies,
    Field,
    InvalidFieldException,
    MultipleSourcesField,
    SpecialCasedDependencies,
    StringField,
    StringSequenceField,
    Target,
)


class StepProgramField(StringField):
    alias = "program"
    required = True
    value: str
    help = "The module to run in the sandbox, with the tools tree's Python."


class StepToolsField(SpecialCasedDependencies):
    alias = "tools"
    required = True
    help = (
        "The address of the `debian_packages` that form the sandbox's root file system. In a list "
        "of addresses, the later sets add packages to the first."
    )

    @classmethod
    def compute_value(cls, raw_value: Optional[Any], address: Address) -> Optional[tuple[str, ...]]:
        value = [raw_value] if isinstance(raw_value, str) else raw_value
        is_list = isinstance(value, (list, tuple)) and all(isinstance(x, str) for x in value)
        if not value or not is_list:
            raise InvalidFieldException(f"tools of {address}: expected an address, or a list")
        return tuple(value)


class StepDebsField(SpecialCasedDependencies):
    alias = "debs"
    help = "`debian_packages` whose .deb files are available in /debs."


class StepPayloadField(SpecialCasedDependencies):
    alias = "payload"
    help = (
        "Python targets. Their sources and transitive first-party imports, including generated "
        "modules and resources, form the input directory `python`."
    )


class StepPayloadGeneratedField(BoolField):
    alias = "payload_generated"
    default = True
    help = "Whether the payload has its generated modules, for which it must wait for protoc."


class StepPayloadWheelsField(StringSequenceField):
    alias = "payload_wheels"
    default = ()
    value: tuple[str, ...]
    help = (
        "Packages from the Python lock that the payload imports and the image does not provide. "
        "They must be pure Python, or use CPython's stable ABI."
    )


class StepPayloadMachineField(StringField):
    alias = "payload_machine"
    help = (
        "The CPU that `payload_wheels` are for, such as `aarch64`. Their dependencies must then "
        "be listed too. Without it, the whole lock is fetched for the host, which takes minutes."
    )


class StepExcludeField(StringSequenceField):
    alias = "exclude_inputs"
    default = ()
    value: tuple[str, ...]
    help = "Paths below /in that the step does not get, so that a change to them does not rerun it."


class StepResolveField(StringField):
    alias = "site_packages"
    help = (
        "The name of a Python lock in `[python].resolves`. Its packages, in the builds for the "
        "tools tree's Python, form the input directory `site-packages`."
    )


class StepSourcesField(MultipleSourcesField):
    default = ()
    uses_source_roots = False
    help = "Files in this directory. The first component of each path is the input's name."


class StepDependenciesField(Dependencies):
    help = (
        "Steps, `file` and `files` targets. Each becomes an input named after the target. For a "
        "step, the input is the directory of its outputs."
    )


class StepParamsField(Field):
    alias = "params"
    default = "{}"
    value: str
    help = "Parameters for the program, as a JSON-serialisable dictionary."

    @classmethod
    def compute_value(cls, raw_value: Optional[Any], address: Address) -> str:
        raw_value = super().compute_value(raw_value, address)
        if raw_value == cls.default:
            return cls.default
        try:
            if not isinstance(raw_value, dict):
                raise TypeError("it is not a dictionary")
            return json.dumps(raw_value, sort_keys=True)
        except (TypeError, ValueError) as error:
            raise InvalidFieldException(f"params of {address}: {error}") from error


class StepOutputsField(StringSequenceField):
    alias = "outputs"
    required = True
    value: tuple[str, ...]
    help = (
        "Files that the program must write to /out. With `site_packages`, `{python}` in a name "
        "stands for the version of the Python in `tools`."
    )


class StepKeySourcesField(StringSequenceField):
    alias = "key_sources"
    default = ()
    value: tuple[str, ...]
    help = (
        "For a slow step: the Python files that can affect its outputs, by path in the repository. "
        "A change to any other module that it imports reuses the outputs of the last build."
    )


class StepOnHostField(BoolField):
    alias = "on_host"
    default = False
    help = (
        "Whether the program takes the driver's place, because it starts a sandbox of its own. It "
        "then runs on the host's Python, may import only the standard library, and is never remote."
    )


class StrakeStep(Target):
    alias = "strake_step"
    core_fields = (
        *COMMON_TARGET_FIELDS,
        StepDependenciesField,
        StepProgramField,
        StepToolsField,
        StepDebsField,
        StepPayloadField,
        StepPayloadGeneratedField,
        StepPayloadWheelsField,
        StepPayloadMachineField,
        StepExcludeField,
        StepResolveField,
        StepSourcesField,
        StepParamsField,
        StepOutputsField,
        StepKeySourcesField,
        StepOnHostField,
        OutputPathField,
    )
    help = "A hermetic build step: a first-party program that runs offline in a tools tree."
