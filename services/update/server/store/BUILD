python_sources(
    sources=["*.py", "!*_test.py"],
    # SQLAlchemy loads its driver by name.
    overrides={
        "database.py": {
            "dependencies": [
                "3rdparty/python:default#aiosqlite",
                "3rdparty/python:default#greenlet",
            ]
        }
    },
)
