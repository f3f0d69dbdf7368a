python_sources(sources=["*.py", "!*_test.py", "!testkit*.py"])

python_test_utils(name="testkit", sources=["testkit*.py"])

python_tests(name="tests", overrides=costly_tests("invariants_test.py"))
