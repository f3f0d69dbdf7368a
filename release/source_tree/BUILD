python_sources()

python_tests(
    name="tests",
    overrides={
        "history_test.py": {
            "dependencies": ["os/brands/strake:brand", "release:data", "release:version"],
        },
    },
)
