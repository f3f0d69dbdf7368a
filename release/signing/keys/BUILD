python_sources()

python_tests(
    name="tests",
    extra_env_vars=["HOME", "XDG_CACHE_HOME"],
    overrides={"labels_test.py": {"dependencies": ["os/brands/strake:trust"]}},
)
