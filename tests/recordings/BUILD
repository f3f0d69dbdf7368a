python_sources(
    overrides={"rollout.py": {"dependencies": ["services/update_server/ctl/__main__.py"]}},
)

python_tests(name="tests", batch_compatibility_tag="unit")
