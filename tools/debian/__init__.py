"""Resolve, lock, download and unpack Debian packages as verified build inputs.

    packages.toml --resolve--> packages.lock --fetch--> store --toolstree--> read-only tree

- `wanted`, `lock`: the package list (packages.toml) and its lock file (packages.lock).
- `archive`, `signature`, `release`: download indices and verify them against pinned keys.
- `resolve`, `closure`: dependency resolution with apt in an isolated root directory.
- `catalogue`, `hold`: lookups in the verified indices, and updates of only some packages.
- `sources`, `source_lock`, `copyrights`: the lock of the source packages (sources.lock), and the
  notices of statically linked code (notices.json).
- `mirrors`, `settings`, `aptsources`, `transport`: mirror selection and access. The lock file never
  names a mirror.
- `fetch`, `store`, `sync`: verified downloads into a content-addressed store or mirror.
- `deb`, `deb822`: readers for .deb files and Debian's control file format.
- `origins`: the source packages that a binary package was built from.
- `unpack`, `toolstree`, `manifest`, `layout`: unpack packages into a tools tree with a manifest.
  Maintainer scripts never run.
- `launchers`: wrapper scripts that run a tools tree's programs outside a sandbox.
- `commands`: the entry points for the command line.
- `errors`, `testkit`: the exception classes, and test helpers.

This package does not use python-debian, because the step driver (`tools.sandbox.step`) imports it
and uses only the standard library.

Keep this file free of imports, so that a build step depends only on the modules that it uses.
"""
