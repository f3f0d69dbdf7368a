# Tests are not type-checked, but the code that they test is. Starting pytest takes longer than most
# test files run, so neighbouring files share a process.
__defaults__({python_tests: dict(skip_mypy=True, batch_compatibility_tag="unit")})

# For tests that run Pants in a temporary source tree.
files(name="build-tool", sources=["pants", "pants.toml"])
# For the tests that check the commands in the documentation.
files(name="readme", sources=["README.md", "CHANGELOG.md"])
target(name="docs", dependencies=[":readme", "docs:docs"])
file(name="strake", source="strake")
file(name="licence", source="LICENSE")
file(name="pyproject", source="pyproject.toml")
file(name="ruff-settings", source="ruff.toml")

python_test_utils(name="conftest", sources=["conftest.py"])

# For the test that cuts a release from a copy of this tree.
# It names what it contains, because a stray file that grows, such as a log, would restart the test.
source_tree(
    name="tree",
    sources=[
        *(f"{top}/**" for top in ("3rdparty", "build-support", "docs", "os", "pants-plugins")),
        *(f"{top}/**" for top in ("cli", "release", "services", "tests", "tools")),
        ".gitattributes",
        ".gitignore",
        "BUILD",
        "LICENSE",
        "conftest.py",
        "pants",
        "strake",
        "*.ini",
        "*.toml",
        "!docs/**/*.md",
        "!**/*.log",
        "!README.md",
    ],
)
# For the test of the order of imports, which also covers modules that nothing imports.
source_tree(
    name="python-files",
    sources=[f"{top}/**/*.py" for top in ("cli", "release", "services", "tests", "tools")],
)
