python_sources(sources=["*.py", "!*_test.py", "!testkit.py"])

python_test_utils(name="testkit", sources=["testkit.py"])

# The tests take busybox from the package store in the user's cache directory.
python_tests(name="tests", extra_env_vars=["HOME", "XDG_CACHE_HOME"])
