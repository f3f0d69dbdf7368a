python_sources(sources=["*.py", "!*_test.py", "!testkit.py"])

# It runs a node of our etcd in the same process.
python_test_utils(name="kit", sources=["testkit.py"])

python_tests(name="tests", extra_env_vars=["HOME", "XDG_CACHE_HOME"])
