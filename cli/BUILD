python_sources(
    sources=["*.py", "!*_test.py", "!testkit.py", "!conftest.py"],
    # app.py imports the commands by name, which Pants cannot infer.
    overrides={
        "app.py": {
            "dependencies": [
                ":cli",
                "cli/commands/development",
                "cli/commands/releases",
                "cli/commands/system",
                "cli/commands/testing",
            ],
        },
    },
)

python_test_utils(name="kit", sources=["testkit.py", "conftest.py"])

python_tests(
    name="tests",
    dependencies=["cli/reference", "services:programs"],
    overrides={
        **costly_tests("hints_test.py"),
        # These tests read the docs and cut releases of a small tree.
        ("docs_test.py", "first_release_test.py", "hints_test.py"): {
            "dependencies": [
                "//:build-tool",
                "//:docs",
                "cli/reference",
                "os/brands/strake:brand",
                "os/image:cmdline.toml",
                "os/image/formats:formats.toml",
                "os/inventory",
                "os/kernel:fragments",
                "os/metal:arguments.toml",
                "tests/bench:results",
                "release:data",
                "release:version",
                "services:programs",
            ],
        },
        # These tests start the entry points as subprocesses instead of importing them.
        "installed_test.py": {"dependencies": ["./installed.py", "services:programs"]},
        "main_test.py": {"dependencies": ["./__main__.py", "./installed.py", "services:programs"]},
    },
)
