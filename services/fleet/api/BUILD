python_sources(
    sources=["*.py", "!*_test.py", "!testkit.py"],
    overrides={"web_page.py": {"dependencies": [":static"]}},
)

resources(name="static", sources=["static/*"])

python_test_utils(name="kit", sources=["testkit.py"])

python_tests(
    name="tests",
    overrides={
        **costly_tests("web_page_test.py"),
        "web_page_test.py": {"extra_env_vars": ["HOME", "XDG_CACHE_HOME"]},
    },
)
