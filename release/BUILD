python_sources(sources=["*.py", "!*_test.py", "!testkit.py", "!conftest.py"])

python_test_utils(name="kit", sources=["testkit.py", "conftest.py"])

python_tests(name="tests")

file(name="version", source="version.toml")

# The list of release artifacts, which `cut` and its tests read.
files(name="data", sources=["artifacts.toml"])
