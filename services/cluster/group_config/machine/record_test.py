from services.cluster.group_config.machine.record import Record
from services.cluster.group_config.model import Layer, Target, own_metadata

DB, LB = {"role": "db"}, {"role": "lb"}


def applied(record, *layers, after=DB, **result):
    target = Target(1, tuple(Layer(group, 1, digest) for group, digest in layers))
    return record.begin(target, DB).end({"state": "applied", **result}, after)


def test_a_change_of_role_during_a_config_is_the_owners_unless_the_config_may_have_made_it():
    record = applied(Record(), ("role=db", "a"), after=LB, concerns_metadata=False)
    assert own_metadata(LB, record.shadowed) == LB
    record = applied(Record(), ("role=db", "a"), after=LB, concerns_metadata=True)
    assert own_metadata(LB, record.shadowed) == DB
    assert applied(record, ("role=db", "b"), concerns_metadata=False).shadowed == {}


def test_no_text_of_a_group_is_kept_after_leaving_it():
    record = applied(applied(Record(), ("role=db", "a")), ("role=db", "b"))
    assert record.recent == (("a",), ("b",))
    assert applied(record, ("role=lb", "c")).recent == (("c",),)
