"""Resolve, lock, download and unpack Debian packages as verified build inputs.

    packages.toml --resolve--> packages.lock --fetch--> store --toolstree--> read-only tree

The parts, from top to bottom:

    changeover                   makes another release of Debian the one that is built
    source_lock                  writes the lock of the source packages (sources.lock), and the
                                 notices of statically linked code (notices.json)
    commands                     the entry points for the command line
    third_party                  the verified index of a brand's own apt archive
    catalogue, hold              lookups in the verified indices, and updates of only some packages
    launchers                    wrapper scripts that run a tools tree's programs outside a sandbox
    resolve, closure             dependency resolution with apt in an isolated root directory
    toolstree                    tools trees: read-only package sets that are the root of a sandbox
    prefetch                     downloads in advance what only the snapshot archive has
    local_files                  a brand's own .deb files
    sync, fetch                  verified downloads into a content-addressed mirror or store
    archive, signature, release  download indices and verify them against pinned keys
    sources, copyrights          the format of sources.lock; the copyright files of packages
    mirrors, settings, aptsources, transport
                                 mirror selection and access. The lock file never names a mirror
    address_cache                one DNS lookup for all connections to a mirror
    debootstrap                  the URLs of Debian's public mirrors, from that locked package
    snapshot                     the interface of Debian's snapshot archive
    source_order                 the order of the sources of a package, and their URL layouts
    unpack, manifest, layout     unpack packages into a tree with a manifest. Maintainer scripts
                                 never run
    store                        the content-addressed store
    package_list, lock           the package list (packages.toml) and its lock file (packages.lock)
    codenames                    data files that serve several releases of Debian
    origins                      the source packages that a binary package was built from
    deb, deb822, zstd            readers for .deb files, their control files and their compression
    errors                       the exception classes

`testkit` has the helpers for tests.

This package does not use python-debian, because the step driver (`tools.sandbox.step`) imports it
and uses only the standard library.

Keep this file free of imports, so that a build step depends only on the modules that it uses.
"""
