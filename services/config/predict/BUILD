python_sources(sources=["*.py", "!*_test.py", "!testkit.py"])

python_test_utils(name="kit", sources=["testkit.py"], dependencies=["os/inventory", "os/kernel:fragments"])

python_tests(name="tests")
