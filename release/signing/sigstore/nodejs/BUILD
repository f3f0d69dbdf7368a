python_sources()

resources(
    name="data",
    sources=["package.json", "package-lock.json", "*.mjs"],
)

python_tests(
    name="tests",
    dependencies=[":data"],
    extra_env_vars=["HOME", "XDG_CACHE_HOME", *NPM_SETTINGS, *PIP_SETTINGS],
    timeout=900,
)
