python_sources()

python_tests(
    name="tests",
    # The CycloneDX library imports its validator dynamically, so Pants cannot infer it.
    overrides={
        "render_test.py": {
            "dependencies": ["3rdparty/python:default#jsonschema", "3rdparty/python:locks"],
            "extra_env_vars": ["HOME", "XDG_CACHE_HOME", *PIP_SETTINGS],
        },
        ("kernel_modules_test.py", "parts_step_test.py", "step_test.py"): {
            "dependencies": ["os/brands/strake:brand", "release:version"],
        },
    },
)

# The SBOMs of the default brand. `papers` is rebuilt, in seconds, whenever the root tree changes.
release_sbom(
    tree="os/rootfs:tree",
    kernel="os/kernel:kernel",
    brand="os/brands/strake:brand",
    debs=["os/packages:image"],
)
