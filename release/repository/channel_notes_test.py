"""The update server reads the channels' notes with code of its own, which must fit the format."""

import time

from release.manifest import Policy
from release.repository import add, promote
from release.repository.channel_notes import ChannelNotes
from release.testkit import bootable_files, make_release
from services.lib.release.version import parse_version
from services.update_server.repository import reader
from services.update_server.repository.location import Location
from services.update_server.testkit import now, signed_repository


def test_the_update_server_shows_the_notes_of_each_channel(tmp_path):
    repository = signed_repository(tmp_path, "1.0.0")
    version = parse_version("2.0.0")
    files = bootable_files(version) | {"notes.md": b"The release's own notes."}
    release = make_release(tmp_path, version, repository.keys, files)
    alpha = ChannelNotes("2.0.0", "1.0.0", "Open port 9100.", (("Commits", ("Fix a leak",)),))
    beta = ChannelNotes("2.0.0", "")

    def read(previous):
        location = Location(str(repository.store.directory))
        return reader.read(location, None, tmp_path / "cache", time.time(), previous)

    add(repository, release, "alpha", Policy(), now(), describe=lambda *_: alpha)
    first = read(None)
    assert first.packages["2.0.0"].release_notes == f"# In alpha\n\n{alpha.markdown()}"

    promote(repository, version, "alpha", "beta", now(), describe=lambda *_: beta)
    second = read(first)
    notes = second.packages["2.0.0"].release_notes
    assert f"# In alpha\n\n{alpha.markdown()}" in notes
    assert f"# In beta\n\n{beta.markdown()}" in notes
    assert read(second).packages["2.0.0"].release_notes == notes
