from tools.image.tree import timestamp
from tools.image.tree.nodes import file


def time_of(version, program=b"1"):
    release = file("usr/lib/os-release", f'VERSION_ID="{version}"\n'.encode(), "brand")
    return timestamp.of({release.path: release, "app": file("app", program, "app")})


def test_it_grows_with_the_version():
    times = list(map(time_of, ("369.0.0", "369.0.1", "369.0.30", "369.2.0", "370.0.0")))
    assert times == sorted(set(times))


def test_it_follows_the_contents():
    assert time_of("369.0.0") == time_of("369.0.0") != time_of("369.0.0", b"2")
