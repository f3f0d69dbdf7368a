from __future__ import annotations

from services.etcd.v2.keys_api.documents import error_document, event_document
from services.etcd.v2.store.errors import Code, V2Error
from services.etcd.v2.store.model import Event, Node


def test_fields_have_upstreams_order_and_time_format():
    directory = Node(b"/d", None, True, 3, 2)
    directory.expiration, directory.ttl = 1_386_187_281_874_888_500, 5
    directory.nodes = [Node(b"/d/a", b"", False, 4, 4), Node(b"/d/b", None, True, 5, 5)]
    assert event_document(Event("get", directory, None, 5)) == (
        b'{"action":"get","node":{"key":"/d","dir":true,'
        b'"expiration":"2013-12-04T20:01:21.8748885Z","ttl":5,"nodes":['
        b'{"key":"/d/a","value":"","modifiedIndex":4,"createdIndex":4},'
        b'{"key":"/d/b","dir":true,"modifiedIndex":5,"createdIndex":5}],'
        b'"modifiedIndex":3,"createdIndex":2}}\n'
    )


def test_tree_may_be_deeper_than_the_recursion_limit():
    node = Node(b"/a", b"", False, 1, 1)
    for _ in range(5000):
        child, node = node, Node(b"/a", None, True, 1, 1)
        node.nodes = [child]
    assert event_document(Event("get", node, None, 1)).count(b'"nodes":[') == 5000


def test_text_is_escaped_as_in_go():
    cause = '<&>"\\\n\b\x7f\u2028é'.encode() + b"\xf0\x9f"
    assert error_document(V2Error(Code.KEY_NOT_FOUND, cause, 7)).decode() == (
        '{"errorCode":100,"message":"Key not found","cause":'
        '"\\u003c\\u0026\\u003e\\"\\\\\\n\\u0008\x7f\\u2028é\\ufffd\\ufffd","index":7}\n'
    )
