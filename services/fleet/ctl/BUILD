python_sources(
    sources=["*.py", "!*_test.py", "!testkit.py"],
    # Command modules are imported by name at run time, so Pants cannot infer them.
    overrides={
        "program.py": {
            "dependencies": [
                "./containers.py",
                "./draining.py",
                "./help.py",
                "./inspection.py",
                "./lifecycle.py",
                "./lists.py",
                "./maintenance.py",
                "./metadata.py",
                "./remote.py",
                "./rolling_restart.py",
            ],
        },
    },
)

python_test_utils(name="kit", sources=["testkit.py"], dependencies=["./__main__.py"])

python_tests(name="tests")
