"""Generate a release's software bill of materials (SBOM): packages, files, kernel, build tools.

The parts, from top to bottom:

    step            the build step for the system: the image, its kernel and its boot loaders
    parts_step      the build step for the system extensions and the toolbox
    carried         lists the packages inside a carried container image
    kernel_modules  builds components for a brand's kernel modules
    collect         builds components from the packages and the root file system
    documents       puts a `Bom` together, and writes it in both formats
    debs            reads the control file, copyright file and changelog of Debian packages
    images          builds components for a brand's Containerfile and container images
    wheels          builds components from Python lock files
    spdx            renders a `Bom` as SPDX 2.3 JSON
    cyclonedx       renders a `Bom` as CycloneDX 1.6 JSON
    model           `Bom`, the format-independent SBOM
    copyright       converts a Debian copyright file (DEP-5) to an SPDX licence expression
    symbols         lists the exported symbols of shared libraries

The image contains no documentation, so licences and changelogs are read from the locked .deb files.
The renderers are deterministic: document identifiers are derived from the content, so the same
`Bom` always gives the same bytes.
"""
