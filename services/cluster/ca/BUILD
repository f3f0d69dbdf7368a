python_sources(
    sources=["*.py", "!*_test.py", "!testkit.py", "!conftest.py"],
    # The child process is started by name, so Pants cannot infer it.
    overrides={"signer.py": {"dependencies": ["./signing.py"]}},
)

python_test_utils(
    name="kit",
    sources=["testkit.py", "conftest.py"],
    dependencies=["services/etcd/server/__main__.py"],
)

python_tests(name="tests")
