from dataclasses import replace
from uuid import UUID

from services.update.mirrored_disk.members import Member, Survivor, may_rejoin, select

ARRAY = UUID(int=7)


def member(role, events, *active):
    uuid, roles = UUID(int=role + 1), frozenset(active)
    return Member(disk=f"sd{role}", array=ARRAY, uuid=uuid, events=events, role=role, active=roles)


def test_a_cut_between_two_superblocks_makes_no_member_stale():
    selection = select([member(0, 9, 0, 1), member(1, 10, 0, 1)], None)
    assert (len(selection.current), selection.is_complete) == (2, True)


def test_one_write_without_a_member_makes_it_stale():
    stale, survivor = member(0, 10, 0, 1), member(1, 10, 1)
    assert select([stale, survivor], None).current == (survivor,)
    assert may_rejoin(stale, [survivor])


def test_of_two_that_ran_alone_the_last_one_wins_and_the_other_is_kept():
    busy, last = member(0, 90, 0), member(1, 20, 1)
    assert select([busy, last], Survivor(ARRAY, last.uuid, 19)).current == (last,)
    assert select([busy, last], None).current == (busy,)
    assert not may_rejoin(busy, [last])


def test_a_clone_is_neither_used_nor_overwritten():
    original = member(0, 10, 0, 1)
    clone = replace(original, disk="sdz")
    assert select([original, clone], None).current == (original,)
    assert not may_rejoin(clone, [original])


def test_the_survivor_of_an_earlier_installation_holds_nothing_up():
    earlier = Survivor(UUID(int=8), UUID(int=9), 500)
    assert not select([member(0, 10, 0, 1)], earlier).is_outdated
