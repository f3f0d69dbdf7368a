from types import SimpleNamespace

from release.workflows.sources import collect
from tools.debian import lock, sources


def test_a_vendors_own_packages_are_named_as_not_covered(tmp_path, monkeypatch):
    packages = tuple(
        lock.LockedPackage(name, "1", "all", "stable", pool, digit * 64, 1, ("brand",), url=url)
        for name, pool, digit, url in (
            ("agent", f"{lock.LOCAL}/packages/agent_1_all.deb", "a", ""),
            ("ui", f"{lock.VENDOR}/acme/ui_1_all.deb", "b", "https://apt.example.org/ui_1_all.deb"),
        )
    )
    (tmp_path / "packages.lock").write_text(lock.dump(lock.Lock(0, (), packages, {})))
    no_sources = SimpleNamespace(packages=sources.fingerprint(()), sources=())
    monkeypatch.setattr(sources, "load", lambda path: no_sources)
    brand = SimpleNamespace(directory=tmp_path, flavors=(), images=(), architectures=())

    def offline():
        raise AssertionError("Debian's mirror has nothing to say about these packages")

    network = collect.Network(offline, offline, lambda text: None)
    found = collect.collect(tmp_path, brand, tmp_path / "pool", network)
    assert [str(gap) for gap in found.gaps] == [
        f"{name} 1: it does not come from Debian, so its source cannot be collected"
        for name in ("agent", "ui")
    ]
