python_sources(
    overrides={"update_server.py": {"dependencies": ["services/update_server/__main__.py"]}},
)

python_tests(name="tests", batch_compatibility_tag="unit")

file(name="results", source="results.json")
