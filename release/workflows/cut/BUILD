python_sources(sources=["*.py", "!*_test.py", "!testkit.py", "!conftest.py"])

python_test_utils(name="kit", sources=["testkit.py", "conftest.py"])

python_tests(
    name="tests",
    dependencies=["os/brands/strake:brand", "release:data", "release:version"],
    overrides=costly_tests("cut_test.py"),
)
