python_sources(
    overrides={
        "deployed.py": {"dependencies": ["services/update_server/deploy:examples"]},
        "update_server.py": {"dependencies": ["services/update_server/__main__.py"]},
    },
)

python_tests(name="tests", batch_compatibility_tag="unit")
