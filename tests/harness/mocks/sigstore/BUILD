python_sources()

python_tests(name="tests", batch_compatibility_tag="unit", extra_env_vars=["HOME", "XDG_CACHE_HOME"])
