python_sources(sources=["*.py", "!*_test.py", "!testkit.py"])
