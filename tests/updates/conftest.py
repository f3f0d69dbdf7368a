"""Load the fixtures for labs and virtual machines."""

import pytest


def pytest_configure(config: pytest.Config) -> None:
    config.pluginmanager.import_plugin("tests.plugins.machines")
