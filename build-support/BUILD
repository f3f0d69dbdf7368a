# Pants itself, so that mypy can check pants-plugins, which imports it.
python_requirements(
    name="pants",
    source="pants-requirements.in",
    resolve="pants-plugins",
    module_mapping={"pantsbuild.pants": ["pants"]},
)

# Standalone bootstrap scripts and their lock. They run on any Python 3 and are never imported.
files(name="files", sources=["*.lock", "*.sh", "*.py", "!*macros.py"])

# A release's provenance names the version of Pants.
file(name="pants-lock", source="pants-requirements.lock")

# The macros for BUILD files. A test checks them against the data files that they mirror.
files(name="macros", sources=["*macros.py"])
