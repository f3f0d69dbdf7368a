python_sources(
    overrides={
        "derived.py": {"dependencies": ["os/brands/strake:brand"]},
        "keys.py": {"dependencies": ["os/brands/strake:brand", "os/brands/strake:trust"]},
    },
)

python_tests(name="tests", batch_compatibility_tag="unit")
