"""Build, sign, publish and verify releases.

A release is a directory of artifacts plus a `manifest.json` that lists each artifact with its
digest. The `manifest` module is the interface between the two halves of this package. Code that
builds artifacts writes such a directory. Code that signs, publishes or verifies reads the directory
and does not know how the artifacts were built.

Packages:

- `cut`: runs every step from a git commit to a published release.
- `hotfix`: branches off a published release, and finds the fixes that another release lacks.
- `sbom`: generates the SBOMs (SPDX and CycloneDX) and the package and symbol lists.
- `provenance`: generates the SLSA provenance of a build.
- `keys`: loads private keys from files, PKCS#11 tokens or the environment, and runs the key
  ceremony.
- `signing`: creates and verifies sigstore bundles for artifacts and in-toto statements.
- `delta`: generates delta updates between two releases.
- `qualification`: decides from signed test results whether a release may enter a channel.
- `repository`: maintains the TUF repository (add, promote, roll out, withdraw, refresh).
- `bucket`: reads and writes the object storage in which a repository can be.
- `advisories`: publishes an audit's findings as VEX documents and feeds.
- `verify`: verifies a published repository with the TUF client, `services.lib.trust`.
- `diff`: compares two releases.
- `export`: copies releases to OCI registries, directories and OSTree repositories.
- `reproduce`: rebuilds a release and checks that the result is bit-identical.
- `bump`: updates the Debian packages, checks the result and commits it.
- `sources`: archives a release's binary packages, and collects its source code.
- `site`: generates the download pages of a repository.
- `serve`: serves a repository over HTTP for testing.
- `brand`: creates and checks a vendor's rebranded variant of the OS.
- `product`: keeps a vendor's brand in a git repository of its own.
- `wheel`: builds Python packages of this source tree.

Modules:

- `manifest`, `canonical`: the release manifest and its canonical JSON encoding.
- `artifacts`: the list of artifacts in a release.
- `channel_log`, `slot_files`: read the published releases of a channel, and the files in a slot.
- `versions`, `notes`, `markdown`: version selection and release notes.
- `git`, `worktree_check`: access to the source repository, and detection of uncommitted changes.
- `settings`: rewrites hand-edited configuration files.
- `errors`: the base exceptions.
- `trust`: re-exports the TUF client under its public name.
"""
