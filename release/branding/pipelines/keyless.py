"""The identities that Sigstore's CA gives to the generated cuts.

On both platforms, an identity is the URL of the pipeline's file, then `@` and the branch.
"""

from __future__ import annotations

from release.branding.pipelines import github, gitlab
from release.signing.keys.keyring import Keyless
from release.signing.sigstore.keyless import covers

_HOTFIXES = "hotfix/*"


def missing_identities(keyless: Keyless, platform: str, brand: str) -> list[str]:
    """Return what a keyring must add, so that it accepts cuts of all release branches."""
    file = f"/{github.DIRECTORY}/{brand}-cut.yml" if platform == "github" else f"//{gitlab.FILE}"
    # Split each trusted identity of that file into the project's URL and the branch.
    end = f"{file}@refs/heads/"
    listed = [name.partition(end) for name in keyless.identities if end in name]
    project = listed[0][0] if listed else f"https://{platform}.com/PROJECT"
    branches = [branch for _, _, branch in listed]
    missing = []
    if all(branch.startswith("hotfix/") for branch in branches):
        missing.append("main")
    if not any(covers(branch, f"hotfix/{brand}/") for branch in branches):
        missing.append(_HOTFIXES)
    return [f"{project}{end}{branch}" for branch in missing]
