python_sources(sources=["*.py", "!*_test.py", "!conftest.py", "!testkit.py"])

python_test_utils(name="kit", sources=["conftest.py", "testkit.py"])

python_tests(
    name="tests",
    overrides={
        **costly_tests("follow_test.py"),
        "scripts_test.py": {"dependencies": ["os/rootfs:overlay"]},
    },
)
