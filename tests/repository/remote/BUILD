python_sources()

python_tests(
    name="tests",
    dependencies=["tests/repository/graph:build-tool"],
    extra_env_vars=["HOME", "XDG_CACHE_HOME"],
    overrides={
        "cache_test.py": {"runtime_package_dependencies": [":server"]},
        # The step's program is a string literal that imports the guest module.
        "execution_test.py": {"dependencies": ["tests/repository/graph:build-tool", "tools/sandbox/guest.py"]},
    },
    timeout=1200,
)

# BuildGrid, a Remote Execution API server, installed from the package index.
pex_binary(
    name="server",
    script="bgd",
    resolve="buildgrid",
    dependencies=["3rdparty/python:buildgrid"],
    layout="loose",
    output_path="tests.repository.remote/buildgrid.pex",
)
