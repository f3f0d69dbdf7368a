python_sources(
    sources=["*.py", "!*_test.py"],
    # Output formats are imported lazily by name, so Pants cannot infer them.
    overrides={"commands.py": {"dependencies": ["services/etcd/ctl/output"]}},
)

python_tests(name="tests")
