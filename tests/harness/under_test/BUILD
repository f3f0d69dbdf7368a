python_sources(
    overrides={
        "published.py": {
            "dependencies": ["os/brands/strake:brand", "os/image/formats:data", "release:data"],
        },
        "unpublished.py": {"dependencies": ["os/packages:lock"]},
    },
)

python_tests(name="tests", batch_compatibility_tag="unit")
