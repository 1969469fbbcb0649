"""Joins the pages in which a large group arrives."""

from coterie._connection import Connection
from coterie._types import Consistency
from coterie.v1 import coterie_pb2 as v1

FIRST_PAGE = "first"


def add_page(so_far: v1.Group, page: v1.Group) -> v1.Group:
    """Returns the group with the members of `page`, and of the pages that it continues."""
    if not page.continues:
        return page
    so_far.members.extend(page.members)
    so_far.next_page = page.next_page
    return so_far


async def complete(
    connection: Connection, so_far: v1.Group, consistency: Consistency = Consistency.LINEARIZABLE
) -> v1.Group:
    """Reads the pages of members that a response has left out."""
    while so_far.next_page:
        message = v1.GetGroupRequest(
            group=so_far.name,
            partition_group=so_far.partition_group,
            consistency=consistency.value,
            page=so_far.next_page,
        )
        so_far = add_page(so_far, await connection.read("Groups/Get", message, v1.Group))
    return so_far
