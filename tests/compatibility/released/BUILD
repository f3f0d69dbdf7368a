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
        "brand.py": {"dependencies": [":brand"]},
        "closed_server.py": {"dependencies": [":old-agent"]},
        "old_agent.py": {"dependencies": [":old-agent"]},
    },
)

resource(name="architectures", source="architectures.py.in")

resources(name="brand", sources=["brand*.py.in"])

resources(name="old-agent", sources=["closed_server.py.in", "old_agent.py.in"])

python_tests(name="tests", batch_compatibility_tag="unit")
