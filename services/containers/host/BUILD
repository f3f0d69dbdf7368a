python_sources(sources=["*.py", "!*_test.py"])

python_tests(
    name="tests",
    overrides={"files_test.py": {"dependencies": ["os/rootfs:overlay"]}},
)
