python_sources(sources=["*.py", "!*_test.py", "!testkit.py", "!make.py"])

# Where releases are published: it starts `inside` in the sandbox.
python_sources(
    name="make",
    sources=["make.py"],
    dependencies=["os/packages:lock", "services/update/payload"],
)

python_test_utils(name="kit", sources=["testkit.py"])

python_tests(
    name="tests",
    # liblz4, mkfs.erofs and the image's Python come from the store.
    overrides={
        ("bytecode_test.py", "difference_test.py", "make_test.py"): {
            "extra_env_vars": ["HOME", "XDG_CACHE_HOME"]
        }
    },
)
