python_sources(sources=["*.py", "!*_test.py", "!testkit_bombs.py"])

python_test_utils(name="kit", sources=["testkit_bombs.py"])

python_tests(
    name="tests",
    overrides={
        "writable_paths_test.py": {"dependencies": ["os/rootfs:tree.toml"]},
    },
)
