python_sources(overrides={"build_info.py": {"dependencies": ["build-support:pants-lock"]}})

python_tests(
    name="tests",
    dependencies=["os/brands/strake:brand", "release:data", "release:version"],
)
