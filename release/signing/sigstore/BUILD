python_sources(sources=["*.py", "!*_test.py", "!testkit.py"])

# The testkit takes OpenSSL from the locked Debian packages.
python_test_utils(name="kit", sources=["testkit.py"], dependencies=["os/packages:lock"])

python_tests(
    name="tests",
    extra_env_vars=["HOME", "XDG_CACHE_HOME"],
    overrides={"cosign_test.py": {"dependencies": ["//:docs"]}},
)
