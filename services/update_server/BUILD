python_sources(
    sources=["*.py", "!*_test.py", "!testkit*.py", "!conftest.py"],
    # uvicorn loads its parser by name.
    overrides={"serve.py": {"dependencies": ["3rdparty/python:default#httptools"]}},
)

python_test_utils(name="kit", sources=["testkit*.py"], dependencies=["./__main__.py"])

python_tests(
    name="tests",
    extra_env_vars=["HOME", "XDG_CACHE_HOME"],
    overrides={
        **costly_tests("serve_test.py"),
        "examples_test.py": {"dependencies": ["./deploy:examples", "docs:docs"]},
    },
)
