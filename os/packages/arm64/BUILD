# The package sets of ../packages.toml that arm64 has. They are the contents of images, never tools.
for name in (
    "cockpit",
    "docker",
    "efi",
    "image",
    "kubernetes",
    "metal",
    "pyheaders",
    "shim",
    "toolbox",
):
    debian_packages(name=name, lock="packages.lock", set=name)

file(name="notices.json", source="notices.json")
file(name="lock", source="packages.lock")

files(name="data", sources=["packages.lock", "sources.lock"])
