python_sources()

files(name="mock", sources=["cockpit_mock.js"])

python_tests(
    name="tests",
    dependencies=[":mock", "services/console:pages"],
    extra_env_vars=["HOME", "XDG_CACHE_HOME"],
)
