"""Checks that a command makes before it uses an image.

The signature policy says which images must be signed, and by whom. podman applies it only when it
pulls, and runs whatever is in its storage. So an image that was pulled before the policy changed
would run unchecked. `admit` prevents that. It pulls a stored image again, unless it has a record
that the image with this ID has passed the current rules under this name.
"""

from __future__ import annotations

import hashlib
import json
import re
from collections.abc import Sequence
from pathlib import Path

from services.containers.api.errors import Forbidden
from services.containers.model.names import with_tag
from services.containers.trust import names, policy
from services.lib.errors import StrakeError
from services.lib.machine import image_policy, podman

PINNED = "localhost/gear-pinned:"
"""The start of the tags by which gear protects its containers' images from pruning.

Such a tag says nothing about where the image came from.
"""
_ROOT = Path("/")
_VERIFIED = "var/lib/containers/verified"
"""Holds an empty file for each combination of image, name and rules that has passed."""
_REJECTED = re.compile(r"Source image rejected: (.*)")
_BAD_SIGNATURE = re.compile(r"Invalid GPG signature|cryptographic signature verification failed")
_HOW_TO_SIGN = (
    "if cosign has signed it, sign it again with --recursive, and with cosign 3 also with"
    " --new-bundle-format=false --use-signing-config=false; or list the rules"
)


class ImageRefused(Forbidden):
    """The signature policy does not accept an image."""


def admit(image: str, root: Path = _ROOT, *, pull_flags: tuple[str, ...] = ()) -> bool:
    """Make sure that the stored image of this name satisfies the policy, pulling it if necessary.

    This does nothing if the policy accepts the image unsigned. Images named `localhost/...` were
    made on this machine and are accepted. Returns whether it has pulled, which may move the tag.

    Raises:
        ImageRefused: the policy does not accept the image.
        StrakeError: the image cannot be pulled.
    """
    rules = image_policy.read(root)
    if not image_policy.is_set(rules):
        return False
    image = image.removeprefix("docker://")
    image_id, stored_names = _inspect(image)
    name = resolve(image, image_id, stored_names)
    requirements = policy.for_image(rules, name)
    if image_policy.accepts_anything(requirements) or (image_id and name.startswith("localhost/")):
        return False
    if image_id and _record(root, image_id, name, requirements).exists():
        return False
    pulled = pull(name, pull_flags)
    # The user has named a stored image by its ID, but only a name can be verified. If that name now
    # leads to another image in the registry, the pull has proved nothing about the stored one.
    if is_by_id(image, image_id, stored_names) and pulled != image_id:
        raise ImageRefused(f"the image {image} is not the signed image {name}", "use that name")
    record = _record(root, pulled, name, requirements)
    record.parent.mkdir(parents=True, exist_ok=True)
    record.touch()
    return True


def resolve(image: str, image_id: str, stored_names: Sequence[str]) -> str:
    """Return the qualified name that podman means by a short name, an ID or gear's own tag.

    `image_id` and `stored_names` describe the stored image that podman finds for `image`, and are
    empty if it finds none. For example, `web` normally gives docker.io/library/web:latest. But if
    podman finds an image that is stored only as localhost/web:latest, the result is that name.
    """
    if is_by_id(image, image_id, stored_names):
        if not stored_names:
            raise ImageRefused(
                f"the signature policy refuses {image}: the image has no name to verify",
                "if it was built here, name it",
                command=f"podman tag {image} localhost/NAME",
            )
        # Take the first name that is not gear's own tag, if there is one.
        return min(stored_names, key=lambda name: name.startswith(PINNED))
    name = names.qualified(image)
    matches = [stored for stored in stored_names if stored.endswith(f"/{with_tag(image)}")]
    return matches[0] if matches and name not in stored_names else name


def is_by_id(image: str, image_id: str, stored_names: Sequence[str]) -> bool:
    """Return whether podman has found a stored image by a part of its ID, or by gear's own tag."""
    if not image_id:
        return False
    if f"localhost/{image.removeprefix('localhost/')}".startswith(PINNED):
        return True
    # A word such as `cafe` can be both a name and the start of an ID. The name wins.
    is_name = any(name.endswith(f"/{image}:latest") for name in stored_names)
    return not is_name and image_id.startswith(image.removeprefix("sha256:"))


def _inspect(image: str) -> tuple[str, list[str]]:
    """Return the ID and the names of a stored image, or empty values."""
    ours = podman.caller_environment()
    done = podman.run("image", "inspect", "--", image, check=False, environment=ours)
    if done.returncode != 0:
        return "", []
    found = json.loads(done.stdout)[0]
    return found["Id"], [*(found.get("RepoTags") or []), *(found.get("RepoDigests") or [])]


def _record(root: Path, image_id: str, name: str, requirements: object) -> Path:
    """Return the file whose existence says that this image has passed these rules by this name."""
    text = json.dumps([image_id, name, requirements], sort_keys=True)
    return root / _VERIFIED / hashlib.sha256(text.encode()).hexdigest()


def pull(name: str, flags: tuple[str, ...] = ()) -> str:
    """Pull an image and return its ID. Raises ImageRefused or StrakeError."""
    words = ("pull", "--quiet", *flags, "--", name)
    done = podman.run(*words, check=False, timeout=None, environment=podman.caller_environment())
    if done.returncode == 0:
        return done.text.split()[-1]
    errors = done.stderr.decode(errors="replace")
    raise refusal(name, errors) or StrakeError(f"cannot pull {name}: {podman.reason(done)}")


def refusal(image: str, podman_stderr: str) -> ImageRefused | None:
    """Return the error to raise if podman failed because of the policy, or else None."""
    match = _REJECTED.search(podman_stderr)
    if match is None:
        return None
    reason = match[1].strip().rstrip(".")
    hint = "list the rules"
    if reason.endswith("rejected by policy"):
        reason = "no key is trusted for it"
    elif "no signature exists" in reason:
        reason = "it is not signed"
        hint = _HOW_TO_SIGN
    elif _BAD_SIGNATURE.search(reason):
        reason = "it has no valid signature by a trusted key"
    return ImageRefused(
        f"the signature policy refuses {image}: {reason}", hint, command="gear trust"
    )


def requires_signature(name: str, root: Path = _ROOT) -> bool:
    """Return whether the policy does not accept an image of this name unsigned."""
    requirements = policy.for_image(image_policy.read(root), names.qualified(name))
    return not image_policy.accepts_anything(requirements)


def admit_archive(root: Path = _ROOT) -> None:
    """Raise ImageRefused unless the policy accepts archives, which carry no signature."""
    requirements = policy.for_transport(image_policy.read(root), policy.ARCHIVES[0])
    if not image_policy.accepts_anything(requirements):
        raise ImageRefused(
            "the signature policy refuses unsigned image archives",
            "pull a signed image instead, or accept archives",
            command="gear trust --archives --unsigned",
        )


def warnings(root: Path = _ROOT) -> list[str]:
    """Return the warnings that a status report includes."""
    return image_policy.engine_warnings(root)
