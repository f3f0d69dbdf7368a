import pytest

from services.containers.api.errors import NotFound
from services.containers.api.messages import Response
from services.containers.client import LOCAL, Host
from services.containers.transfer.copy import copy_image

IMAGE = {"Name": "localhost/app:1", "Id": "a" * 64}


class Hosts:
    """This machine has the image, and the other has `present`."""

    def __init__(self, present):
        self.present, self.received = present, []

    def request(self, host, method, path, *, query, upload=()):
        if method == "PUT":
            self.received.append((query, b"".join(upload)))
            return Response()
        if path == "/image/archive":
            assert query == {"name": IMAGE["Id"]}  # The tag may move during the copy.
            return Response(stream=(chunk for chunk in [b"a", b"b"]))
        if not (found := IMAGE if host.is_local else self.present):
            raise NotFound("missing")
        return Response(found)


@pytest.mark.parametrize("present", [None, IMAGE | {"Id": "b" * 64}, IMAGE])
def test_an_image_is_sent_unless_the_name_has_the_same_id(present):
    hosts, sent = Hosts(present), present != IMAGE
    assert copy_image(hosts, LOCAL, Host("db"), "app:1") == IMAGE | {"Copied": sent}
    assert hosts.received == ([({"name": IMAGE["Name"], "id": IMAGE["Id"]}, b"ab")] if sent else [])
