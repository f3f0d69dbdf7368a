# The session sends these modules to the machine, and does not import them.
python_sources(overrides={"session.py": {"dependencies": ["services/update/push"]}})

python_tests(name="tests", dependencies=["os/brands/strake:brand"])
