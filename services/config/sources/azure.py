"""Azure: the instance metadata service for keys, name and user data, and the wire server.

Azure restarts a machine that does not report ready to the wire server after its first start. What
`--custom-data` gives is on a disk instead, see `ovf`.
"""

from __future__ import annotations

import re
from collections.abc import Generator

from services.config.sources.client import PASSING, Client, Conversation, Request
from services.config.sources.decoding import at, document, from_base64, items, text, word
from services.config.sources.metadata import Metadata, SourceError, host_name, known, valid_keys

WIRE_SERVER = ("http://168.63.129.16",)
_INSTANCE = "metadata/instance?api-version=2021-02-01&format=json"
_NOT_YET = PASSING | {404, 410}
"""Of the whole document: the service does not know the machine yet."""
_WIRE = {"x-ms-version": "2012-11-30", "x-ms-agent-name": "configure"}
_READY = """\
<?xml version="1.0" encoding="utf-8"?>
<Health>
  <GoalStateIncarnation>{Incarnation}</GoalStateIncarnation>
  <Container>
    <ContainerId>{ContainerId}</ContainerId>
    <RoleInstanceList>
      <Role>
        <InstanceId>{InstanceId}</InstanceId>
        <Health><State>Ready</State></Health>
      </Role>
    </RoleInstanceList>
  </Container>
</Health>
"""


def conversation() -> Conversation:
    """All that the metadata service knows is one document."""
    notes: list[str] = []
    request = Request(_INSTANCE, headers={"Metadata": "true"}, passing=_NOT_YET)
    found = document((yield request), notes)
    compute = at(found, "compute")
    # The portal breaks long keys into lines.
    lines = ["".join(word(key, "keyData").split("\n")) for key in items(compute, "publicKeys")]
    keys, wrong = valid_keys(line.replace("\r", "") for line in lines)
    port = at(found, "network", "interface", 0)
    user_data = word(compute, "userData")
    return Metadata(
        platform="azure",
        user_data=from_base64(user_data, notes) if user_data else None,
        hostname=host_name(word(compute, "osProfile", "computerName") or word(compute, "name")),
        keys=keys,
        addresses=known(
            private_ipv4=word(port, "ipv4", "ipAddress", 0, "privateIpAddress"),
            public_ipv4=word(port, "ipv4", "ipAddress", 0, "publicIpAddress"),
            private_ipv6=word(port, "ipv6", "ipAddress", 0, "privateIpAddress"),
        ),
        notes=(*notes, *wrong),
    )


def report_ready(client: Client) -> None:
    """Tell the wire server that this machine has started.

    Raises:
        SourceError: it does not take the report; Azure will restart the machine.
    """
    answer = None
    report = _report()
    try:
        while True:
            answer = client.ask(report.send(answer))
    except StopIteration:
        return


def _report() -> Generator[Request, bytes | None, None]:
    state = text((yield Request("machine/?comp=goalstate", headers=_WIRE, passing=_NOT_YET)))
    names = ("Incarnation", "ContainerId", "InstanceId")
    values = {name: re.search(rf"<{name}>\s*([^<>]+?)\s*</{name}>", state) for name in names}
    missing = [name for name, value in values.items() if value is None]
    if missing:
        raise SourceError(f"the wire server's goal state has no {' and no '.join(missing)}")
    ready = _READY.format(**{name: value[1] for name, value in values.items() if value})
    headers = {**_WIRE, "Content-Type": "text/xml;charset=utf-8"}
    yield Request("machine/?comp=health", "POST", headers, ready.encode(), _NOT_YET)
