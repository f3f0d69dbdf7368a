python_sources(sources=["*.py", "!*_test.py", "!testkit*.py"])

python_test_utils(name="kit", sources=["testkit*.py"])

python_tests(name="tests", overrides={"deep_search_test.py": {"timeout": 1800}})
