protobuf_sources(name="protos", grpc=True)

python_sources()

python_tests(
    name="tests",
    overrides={
        "store_lock_test.py": {"dependencies": ["build-support:files"]},
        ("pytest_venv_test.py", "step_test.py"): {
            # These tests run ./pants, which is already installed because it runs the tests.
            "extra_env_vars": ["HOME", "XDG_CACHE_HOME"],
            "dependencies": [":build-tool"],
        },
    },
)

# Everything that a test repository needs to build with the plugin.
target(
    name="build-tool",
    dependencies=[
        "//:build-tool",
        "3rdparty/debian:locks",
        "3rdparty/python:files",
        "build-support:files",
        "pants-plugins/strake:files",
    ],
)
