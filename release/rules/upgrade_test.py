import datetime

from tuf.api.metadata import Targets

from release.rules.fields import HISTORY, channel_fields, read_channel
from release.rules.model import Barrier, OfferHistory
from services.lib.release.version import Version
from services.lib.trust.layout import Blob, Channel, Offer

ONE, TWO, THREE = (Version(build, 0, 0) for build in (1, 2, 3))
BLOBS = [Blob("file", "ab" * 32, 1)] * 3


def at(seconds):
    return datetime.datetime.fromtimestamp(seconds, datetime.UTC)


def read(fields):
    offers = (
        Offer(THREE, *BLOBS, at(300), ONE, rollout=0),
        Offer(TWO, *BLOBS, at(200), ONE),
        Offer(ONE, *BLOBS, at(100)),
    )
    roles = {"stable": Targets(unrecognized_fields=fields)}
    return read_channel(Channel("stable", at(1000), offers), roles.get)


def test_a_channel_without_rules_gets_its_barriers_and_its_history_from_the_offers():
    channel = read({})
    assert channel.barriers == (Barrier(ONE, TWO),)
    assert channel.history == {
        THREE: OfferHistory(0),
        TWO: OfferHistory(100, offered_since=200),
        ONE: OfferHistory(100, spans=((100, 200),)),
    }
    assert read(channel_fields(channel)) == channel


def test_a_recorded_breach_becomes_one_exemption():
    fields = channel_fields(read({}))
    fields[HISTORY]["releases"]["2.0.0"]["bypassed"] = ["days = 3"]
    channel = read(fields)
    assert [entry.what for entry in channel.exemptions] == ["published 2.0.0 despite days = 3"]
    assert read(channel_fields(channel)) == channel
