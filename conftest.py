"""For every test: its CPU time is recorded, it may not be skipped, and it has a time limit."""

pytest_plugins = ["tools.testing.cpu_time", "tools.testing.no_skips", "tools.testing.time_limit"]
