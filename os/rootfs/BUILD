files(name="data", sources=["overlay/**", "tree.toml", "setuid.toml", "maintainer-scripts.toml"])

# The same files as separate targets, for use as inputs of other brands' build steps.
files(name="overlay", sources=["overlay/**"])
file(name="tree.toml", source="tree.toml")
file(name="setuid.toml", source="setuid.toml")

# The complete, validated root file system: packages, overlay files, users and units.
strake_step(
    name="tree",
    program="tools.image.tree_step",
    tools="os/packages:mkimage",
    dependencies=["os/image:base", "os/brands/strake:brand", "release:version"],
    payload=IMAGE_SERVICES,
    payload_wheels=IMAGE_WHEELS,
    sources=["overlay/**", "tree.toml", "setuid.toml"],
    outputs=["root.tar", "tree.json", "elf.json"],
)
