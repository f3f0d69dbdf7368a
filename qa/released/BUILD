python_sources(
    overrides={
        "architectures.py": {
            "dependencies": [
                ":architectures",
                "os/brands/strake:brand",
                "os/image/formats:data",
                "release:data",
            ],
        },
        "old_agent.py": {"dependencies": [":old-agent"]},
    },
)

resource(name="architectures", source="architectures.py.in")

resource(name="old-agent", source="old_agent.py.in")

python_tests(name="tests")
