"""Move the settings of a brand from base 2027-01-04 or earlier to where they are now.

Such a brand repeats its settings in a call of `brand_image` in its BUILD file, and has its flavors
in two keys. It builds as it is, unless its owner has put into that call what brand.toml lacks:

    images=["./app:agent"]                   becomes `target` of the [[container_image]] `agent`
    debs=["os/packages:image", ":more"]      becomes `package_sets` of [add]

Everything else in BUILD stays. A file with nothing but the call and its generated comment goes.
"""

import ast
import json
import re
from dataclasses import replace

from release.source_tree import settings
from services.lib.release import flavors
from services.lib.text import textfile, toml
from tools.brand import Brand, BrandError, CarriedImage, read_brand
from tools.brand.model import IMAGE_PACKAGES

_MACRO = "brand_image"
_POSITIONAL = ("packages", "kernel", "debs")
_GENERATED_COMMENT = re.compile(
    r"(?m)^# (Defines all targets of this brand; see |To build the image, run \./strake build ).*\n"
)
_FORMER_FLAVOR_KEYS = re.compile(
    r"(?m)^(?:# (?:With true, releases have only the metal flavor|After a change, run \./strake"
    r'|\["metal"\] adds images).*\n)*'
    r"[ \t]*(?:metal_only\s*=\s*\w+|(?:add\.)?flavors\s*=\s*\[[^\]]*\]).*\n?"
)
"""The former keys `metal_only` and `add.flavors`, with the comments that were generated above."""
_REST_OF_TABLE = r"(?:(?![ \t]*\[).*\n)*?"
"""Any lines before the next table's header."""


def require_complete_settings(brand: Brand) -> None:
    """Raise BrandError if the brand's BUILD file has a setting that a build would not see."""
    if any(targets or package_sets for targets, package_sets in map(_own_settings, _calls(brand))):
        raise BrandError(
            f"the BUILD file of {brand.name} has settings that belong in brand.toml",
            "lock the brand, which moves them",
            command=f"./strake brand lock {brand.directory.name} --keep-versions",
        )


def migrate(brand: Brand) -> list[str]:
    """Rewrite brand.toml and BUILD where they need it. Return a note for each changed file.

    Raises:
        BrandError: a setting cannot be moved. No file has changed then.
    """
    path = brand.directory / "brand.toml"
    calls = _calls(brand)
    before = text = textfile.read(path, BrandError)
    for call in calls:
        text = _with_own_settings(text, brand, *_own_settings(call))
    text = _with_one_flavors_key(text, brand)
    notes = []
    if text != before:
        settings.rewrite(path, text)
        notes.append("brand.toml was rewritten with the current keys")
    if calls:
        _remove_calls(brand, calls)
        notes.append(f"{_MACRO}() was removed from BUILD, because the build reads brand.toml")
    return notes


def _calls(brand: Brand) -> list[ast.Call]:
    """Return the calls of the former macro."""
    path = brand.directory / "BUILD"
    text = textfile.read(path, BrandError) if path.exists() else ""
    try:
        nodes = ast.walk(ast.parse(text))
    except SyntaxError as error:
        raise BrandError(f"{path}, line {error.lineno}: {error.msg}", "correct it") from error
    calls = (node for node in nodes if isinstance(node, ast.Call))
    return [call for call in calls if ast.unparse(call.func) == _MACRO]


def _own_settings(call: ast.Call) -> tuple[dict[str, str], tuple[str, ...]]:
    """Return the targets of container images by their names, and the further package sets."""
    arguments = dict(zip(_POSITIONAL, call.args, strict=False))
    # An argument such as `**options` has no name. It may hide settings, so it is evaluated too.
    arguments |= {keyword.arg or "**": keyword.value for keyword in call.keywords}
    own = {name: arguments[name] for name in ("images", "debs", "**") if name in arguments}
    try:
        values = {name: list(ast.literal_eval(node)) for name, node in own.items()}
    except ValueError, TypeError:
        raise BrandError(
            f"BUILD, line {call.lineno}: the arguments of {_MACRO}() are computed",
            "write out the values of images and debs, and lock the brand again",
        ) from None
    # Only an image with a colon, such as ./app:agent, is a target's address. Every brand has the
    # package set IMAGE_PACKAGES, so that is not a setting.
    addresses = (str(image) for image in values.get("images", ()) if ":" in str(image))
    package_sets = tuple(name for name in values.get("debs", ()) if name != IMAGE_PACKAGES)
    return {address.rpartition(":")[2]: address for address in addresses}, package_sets


def _with_own_settings(
    text: str, brand: Brand, targets: dict[str, str], package_sets: tuple[str, ...]
) -> str:
    """Insert the settings into the text of brand.toml, and parse the result to check the edit."""
    images = {image.name: image for image in brand.images}
    text = text if text.endswith("\n") else f"{text}\n"
    for name, address in targets.items():
        if name not in images:
            text += f"\n[[container_image]]\nname = {toml.quote(name)}\n"
            images[name] = CarriedImage(name, f"localhost/{name}:latest")
        if not images[name].target:
            text = _with_target(text, name, address)
        images[name] = replace(images[name], target=address)
    if package_sets and not brand.package_sets:
        text = _with_package_sets(text, package_sets)
    expected = replace(
        brand, images=tuple(images.values()), package_sets=package_sets or brand.package_sets
    )
    if _parsed(text, brand) != expected:
        keys = [f'target = "{address}" in its [[container_image]]' for address in targets.values()]
        if package_sets:
            keys.append(f"package_sets = {json.dumps(package_sets)} in [add]")
        raise BrandError(
            f"the settings in the BUILD file of {brand.name} cannot be moved to brand.toml",
            f"set {' and '.join(keys)}, and remove {_MACRO}() from BUILD",
        )
    return text


def _with_target(text: str, name: str, address: str) -> str:
    table_start = rf"\[\[\s*container_image\s*\]\].*\n{_REST_OF_TABLE}"
    name_line = rf"[ \t]*name\s*=\s*[\"']{re.escape(name)}[\"'].*\n"
    return _inserted(text, table_start + name_line, f"target = {toml.quote(address)}\n")


def _with_package_sets(text: str, package_sets: tuple[str, ...]) -> str:
    header = r"\[\s*add\s*\].*\n"
    if not re.search(rf"(?m)^[ \t]*{header}", text):
        text += "\n[add]\n"
    return _inserted(text, header, f"package_sets = {json.dumps(package_sets)}\n")


def _inserted(text: str, after: str, line: str) -> str:
    """Insert a line after the first match of the pattern `after` at the start of a line."""
    return re.sub(rf"(?m)^[ \t]*{after}", lambda found: found[0] + line, text, count=1)


def _with_one_flavors_key(text: str, brand: Brand) -> str:
    """Return the text with only the key `flavors`, unless it has a layout that prevents that."""
    top = toml.parse(text, "brand.toml", BrandError)
    has_former_keys = "metal_only" in top or "flavors" in top.table("add", required=False)
    if "flavors" in top and not has_former_keys:
        return text
    line = f"flavors = {json.dumps([flavors.label(flavor) for flavor in brand.flavors])}\n"
    changed = _inserted(_FORMER_FLAVOR_KEYS.sub("", text), r"id\s*=.*\n", line)
    return changed if _parsed(changed, brand) == _parsed(text, brand) else text


def _parsed(text: str, brand: Brand) -> Brand | None:
    try:
        with toml.parse(text, "brand.toml", BrandError) as top:
            return read_brand(top, brand.directory)
    except BrandError:
        return None


def _remove_calls(brand: Brand, calls: list[ast.Call]) -> None:
    path = brand.directory / "BUILD"
    text = textfile.read(path, BrandError)
    for call in calls:
        source = re.escape(ast.get_source_segment(textfile.read(path, BrandError), call) or "")
        text, count = re.subn(rf"(?m)^{source}[ \t]*(\n|\Z|(?=#))", "", text, count=1)
        if not count:  # It is a part of another statement.
            text = re.sub(source, "None", text, count=1)
    text = _GENERATED_COMMENT.sub("", text)
    if text.strip():
        settings.rewrite(path, text)
    else:
        path.unlink()
