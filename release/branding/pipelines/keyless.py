"""Check that a keyring trusts the keyless signatures of the generated `cut` pipeline.

With keyless signing, Sigstore's CA certifies the job's *identity*. On both platforms, that is the
URL of the pipeline's file, then `@` and the branch:

    https://github.com/acme/os/.github/workflows/acme-cut.yml@refs/heads/main
    https://gitlab.com/acme/os//.gitlab-ci.yml@refs/heads/main
"""

from release.branding.pipelines import github, gitlab
from release.signing.keys.keyring import Keyless
from release.signing.sigstore.keyless import covers

_HOTFIXES = "hotfix/*"


def missing_identities(keyless: Keyless, platform: str, brand: str) -> list[str]:
    """Return the identities that a keyring lacks, to accept cuts of all release branches.

    The keyring needs two: one for the default branch, and one for `hotfix/*`. The default branch's
    name is not known here, so any trusted branch outside `hotfix/` is taken for it, and otherwise
    `main` is suggested. If no identity names the pipeline's file yet, the URLs have the placeholder
    PROJECT.
    """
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
