"""Tests for the hosting of features."""

from importlib import import_module

from services.cluster.daemon import features


def test_every_feature_exists():
    for module in features.MODULES.values():
        assert callable(import_module(module).create)


def test_feature_that_cannot_be_created_is_left_out(monkeypatch, caplog):
    monkeypatch.setattr(features, "MODULES", {"missing": "missing"})
    assert features.create(None) == {}
    assert "missing is disabled" in caplog.text
