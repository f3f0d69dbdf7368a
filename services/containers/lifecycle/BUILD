python_sources(sources=["*.py", "!*_test.py", "!conftest.py", "!testkit*.py"])

python_test_utils(name="testkit", sources=["testkit*.py"])

python_test_utils(name="kit", sources=["conftest.py"], skip_mypy=True)

python_tests(name="tests")
