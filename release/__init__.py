"""Build, sign, publish and verify releases.

A release is a directory of artifacts plus a `manifest.json` that lists each artifact with its
digest. The `manifest` module is the interface between the two halves of this package. Code that
builds artifacts writes such a directory. Code that signs, publishes or verifies reads the directory
and does not know how the artifacts were built.

These terms are used throughout:

- A channel's *gate* is what it requires of a release: passed checks, days in the previous channel,
  and rebuilders.
- A *loss* is something that a channel's machines have and a new release lacks.
- A *line* is a brand's own long-term channel, which stays at one BUILD, such as 400.x.y.
- A *hold* is an entry of a brand's holds.toml, which keeps a Debian package at one version.
- A *product* is a brand in a git repository of its own. Its *base* is the commit of Strake that it
  pins, and its builds run in a *merged tree* that combines the two.

The parts, from top to bottom:

    manual       builds the manual into a static site
    workflows    the release engineer's jobs: cut, hotfix, update the packages, collect the sources
    publishing   download pages, comparisons of releases, exports, and a server for testing
    assurance    verification, the gates of channels, rebuilds, audits and advisories
    branding     what a vendor sets up once: a brand, a product and its pipelines
    repository   maintains the TUF repository, in a directory or a bucket: add, promote, roll out,
                 withdraw, refresh
    signing      private keys, the key ceremony, and Sigstore bundles
    rules        the pure function that approves or refuses each change of a channel
    contents     the list of artifacts, deltas, provenance, release notes and Python packages
    sbom         the SBOMs (SPDX and CycloneDX), and the package and symbol lists
    source_tree  the git repository from which releases are cut, and the choice of a version
    manifest, canonical
                 the release manifest, and its canonical JSON encoding
    markdown     escapes plain text for Markdown
    aws_login    the advice for a session of `aws login`, for buckets and for KMS
    errors       the base exceptions
"""
