"""Details of the wire format in which these messages must agree with BuildKit's."""

from services.lib.buildkit_api import ops_pb2, session_pb2


def test_a_file_name_need_not_be_utf8():
    packet = session_pb2.Packet.FromString(b"\x12\x03\x0a\x01\xff")
    assert (packet.type, packet.stat.path) == (session_pb2.Packet.STAT, b"\xff")


def test_the_id_of_root_is_sent_although_it_is_zero():
    assert ops_pb2.Owner.Id(number=0).SerializeToString() == b"\x10\x00"
