# The data of the metal flavor. `metal_steps` in build-support/variant_macros.py defines its steps.

file(name="modules.toml", source="modules.toml")
files(name="initrd", sources=["initrd/*"])
files(name="changes", sources=["overlay/**", "tree.toml"])
file(name="arguments.toml", source="arguments.toml")
