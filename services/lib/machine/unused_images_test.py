"""Which images may be removed."""

from services.lib.machine import unused_images


def image(letter, *names, **fields):
    return {"Id": letter * 64, "Names": list(names) or None, "Size": ord(letter)} | fields


def unused(listed, references):
    return {found["id"][0] for found in unused_images.unused(listed, references)}


def start(name, reference, labels="{}"):
    return {"PODMAN_NAME": name, "PODMAN_IMAGE": reference, "PODMAN_LABELS": labels}


def test_images_that_anything_refers_to_are_kept():
    listed = [
        image("a", "docker.io/library/nginx:1"),
        image("b", "localhost/gear-pinned:web"),
        image("c", "example.org/running:1", Containers=1),
        image("d"),
        image("e", Digest=f"sha256:{'9' * 64}"),
        image("f"),
        *[image("0", "example.org/old:1", "example.org/old:2")] * 2,
    ]
    unit = f"ExecStart=podman run nginx:${{TAG}}\nImage={'d' * 12}\nImage=x@sha256:{'9' * 64}"
    assert unused(listed, unused_images.references_in(unit)) == {"f", "0"}


def test_a_unit_keeps_only_the_version_that_it_names():
    listed = [
        image("a", "localhost/shop:1"),
        image("b", "localhost/shop:2"),
        image("c", "x/test:latest"),
    ]
    unit = "Description=Greeter test service\n# shop:1\nExecStart=podman run shop:2"
    assert unused(listed, unused_images.references_in(unit)) == {"a", "c"}


def test_a_container_keeps_its_last_two_images_unless_gear_has_pinned_its_own():
    events = [start("app", f"localhost/app:{number}") for number in (1, 2, 3, 3)]
    events.append(start("db", "localhost/db:1", '{"PODMAN_SYSTEMD_UNIT":"ctr-shop-db-1.service"}'))
    assert unused_images.recently_started(events) == {"localhost/app:2", "localhost/app:3"}
