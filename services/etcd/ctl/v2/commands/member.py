"""The `member` commands."""

from __future__ import annotations

from services.etcd.ctl.v2.errors import CommandError, prefixed
from services.etcd.ctl.v2.invocation import Invocation
from services.etcd.ctl.v2.output import print_err, print_out
from services.etcd.ctl.v2.settings import connect
from services.etcd.v2.client.members import Members
from services.lib.text.gotext import quote


def list_members(invocation: Invocation) -> None:
    """Print one line for each member."""
    invocation.expect_args(0)
    api = Members(connect(invocation))
    members = api.all()
    with prefixed("Failed to get leader:  "):
        leader = api.leader()
    for member in members:
        peer_urls = f"peerURLs={','.join(member.peer_urls)}"
        if not member.name:
            print_out(f"{member.id}[unstarted]: {peer_urls}")
            continue
        print_out(
            f"{member.id}: name={member.name} {peer_urls} "
            f"clientURLs={','.join(member.client_urls)} "
            f"isLeader={str(member.id == leader.id).lower()}"
        )


def add(invocation: Invocation) -> None:
    """Add a member, and print the environment variables to start it with."""
    name, peer_url = invocation.expect_args(2, "Provide a name and a single member peerURL")
    api = Members(connect(invocation))
    added = api.add(peer_url)
    print_out(f"Added member named {name} with ID {added.id} to cluster")
    initial_cluster = ",".join(
        f"{name if member.id == added.id else member.name}={url}"
        for member in api.all()
        for url in member.peer_urls
    )
    variables = {
        "ETCD_NAME": name,
        "ETCD_INITIAL_CLUSTER": initial_cluster,
        "ETCD_INITIAL_CLUSTER_STATE": "existing",
    }
    print_out("")
    for variable, value in variables.items():
        print_out(f"{variable}={quote(value.encode(errors='surrogateescape'))}")


def remove(invocation: Invocation) -> None:
    """Remove the member with an ID."""
    (member_id,) = invocation.expect_args(1, "Provide a single member ID")
    api = Members(connect(invocation))
    with prefixed("Error while verifying ID against known members: "):
        members = api.all()
    if all(member.id != member_id for member in members):
        for member in members:
            if member.name == member_id:
                print_err(
                    f"Found a member named {member.name}; "
                    "if this is correct, please use its ID, eg:",
                    f"\tetcdctl member remove {member.id}",
                )
        raise CommandError(f"Couldn't find a member in the cluster with an ID of {member_id}.")
    with prefixed(f"Received an error trying to remove member {member_id}: "):
        api.remove(member_id)
    print_out(f"Removed member {member_id} from cluster")


def update(invocation: Invocation) -> None:
    """Replace the peer URLs of a member."""
    member_id, urls = invocation.expect_args(
        2,
        "Provide an ID and a list of comma separated peerURL "
        "(0xabcd http://example.com,http://example1.com)",
    )
    Members(connect(invocation)).update(member_id, urls.split(","))
    print_out(f"Updated member with ID {member_id} in cluster")
