python_sources(
    sources=["*.py", "!*_test.py", "!testkit.py"],
    overrides={"page.py": {"dependencies": [":templates"]}},
)

resources(name="templates", sources=["templates/*"])

python_test_utils(name="kit", sources=["testkit.py"])

python_tests(
    name="tests",
    overrides={
        "browser_test.py": {"extra_env_vars": ["HOME", "XDG_CACHE_HOME"]},
        ("brand_style_test.py", "browser_test.py", "publish_test.py"): {
            "dependencies": ["os/brands/strake:brand", "release:data", "release:version"],
        },
    },
)
