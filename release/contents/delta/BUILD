python_sources(
    sources=["*.py", "!*_test.py", "!testkit.py"],
    # It runs `sandbox_main` by name.
    overrides={"sandboxed.py": {"dependencies": ["./sandbox_main.py"]}},
)

python_test_utils(name="kit", sources=["testkit.py"])

# liblz4 and mkfs.erofs come from the package store.
VARIABLES = ["HOME", "XDG_CACHE_HOME"]

python_tests(
    name="tests",
    extra_env_vars=VARIABLES,
    overrides=costly_tests("round_trip_test.py"),
)
