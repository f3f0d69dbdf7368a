# One target per package set in packages.toml. Steps refer to them in `tools` or `debs`.
for name in (
    "bios",
    "buildkit",
    "cockpit",
    "crossbuild",
    "diff",
    "dkms",
    "docker",
    "formats",
    "grub",
    "image",
    "kbuild",
    "kubernetes",
    "metal",
    "mkimage",
    "peers",
    "plainhost",
    "pybuild",
    "resolve",
    "shim",
    "source",
    "toolbox",
    "vm",
    "vm-arm64",
):
    debian_packages(name=name, lock="packages.lock", set=name)

file(name="packages.toml", source="packages.toml")
file(name="notices.json", source="notices.json")

files(
    name="data",
    sources=["packages.toml", "packages.lock", "sources.lock", "keys/*.asc"],
    dependencies=["os/packages/arm64:data"],
)

# The lock file alone, for tests that build a tools tree outside a build step.
file(name="lock", source="packages.lock")

# The same set under a second address, for a step that has it both as `tools` and in `debs`.
debian_packages(name="mkimage-debs", lock="packages.lock", set="mkimage")

# The rules and scripts with which dpkg installs a brand's packages.
files(name="install", sources=["install/**"])
