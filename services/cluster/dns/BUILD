python_sources(sources=["*.py", "!*_test.py", "!testkit.py"])

python_test_utils(name="kit", sources=["testkit.py"])

python_tests(name="tests", extra_env_vars=["HOME", "XDG_CACHE_HOME"])
