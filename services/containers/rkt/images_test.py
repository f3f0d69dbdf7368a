from services.containers.rkt.images import Image, Store, recorded_source

URL = "https://ann:hunter2@example.org/app.aci?token=hunter2"


def _image(source):
    return Image("sha512-1", source, "podman-1", {"name": "app"}, 1, 0.0, 0.0)


def test_the_store_tells_queries_apart_without_recording_them(tmp_path):
    store = Store(tmp_path)
    image = store.save(_image(recorded_source(URL)))
    assert "hunter2" not in (tmp_path / "images/sha512-1.json").read_text()
    assert store.fetched_from(URL) == image
    assert store.fetched_from(f"{URL}&version=2") is None
    assert store.fetched_from("https://example.org/app.aci") is None


def test_an_image_of_an_earlier_release_is_found_and_loses_its_query(tmp_path):
    store = Store(tmp_path)
    store.save(_image("https://example.org/app.aci?token=hunter2"))
    store.save(store.fetched_from(URL))
    assert "hunter2" not in (tmp_path / "images/sha512-1.json").read_text()
    assert store.fetched_from(URL).id == "sha512-1"
