python_sources(
    sources=["*.py", "!*_test.py", "!testkit.py"],
    # Command modules are imported by name at run time, so Pants cannot infer them.
    overrides={
        "__main__.py": {
            "dependencies": [
                "./lifecycle.py",
                "./containers.py",
                "./help.py",
                "./join.py",
                "./lists.py",
                "./inspection.py",
                "./maintenance.py",
                "./remote.py",
            ],
        },
    },
)

python_test_utils(name="kit", sources=["testkit.py"])

python_tests(name="tests")
