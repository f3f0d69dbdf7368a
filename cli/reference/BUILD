python_sources(
    overrides={"settings.py": {"dependencies": [":descriptions"]}},
)

resource(name="descriptions", source="settings.toml")

python_tests(name="tests", dependencies=["os/brands/strake:brand", "services:programs"])
