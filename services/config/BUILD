python_sources(sources=["*.py", "!*_test.py"])

python_tests(
    name="tests",
    overrides={
        "writable_paths_test.py": {"dependencies": ["os/rootfs:tree.toml"]},
        # It runs these in a program of its own.
        "fast_imports_test.py": {"dependencies": ["./__main__.py", "./read.py"]},
    },
)
