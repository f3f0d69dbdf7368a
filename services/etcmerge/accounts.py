"""Merges the image's accounts into passwd(5), group(5), their shadow files and subuid(5).

- System users and groups of the image always exist. If the administrator's account has the ID
  already, the image's gets a free one. An existing account is never renumbered.
- Regular users such as core, their groups, and group memberships are offered once. If the
  administrator removes one, it stays removed.
- The comment, home and shell of an image's user follow the release, unless they were changed.
- No account is removed, because it may own files, and a rollback needs it.

A merge has three sides: `image` has the new release's files, `base` those of the previous image,
and `local` the machine's own.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field

GROUP = "/etc/group"
GSHADOW = "/etc/gshadow"
SHADOW = "/etc/shadow"
PASSWD = "/etc/passwd"
SUBUID = "/etc/subuid"
SUBGID = "/etc/subgid"
FILES = {GROUP: 4, GSHADOW: 4, SHADOW: 9, PASSWD: 7, SUBUID: 3, SUBGID: 3}
"""The number of fields in each file. In this order, a user is written after all that it needs."""

_KINDS = {PASSWD: ("user", "UID"), GROUP: ("group", "GID")}
REGULAR_IDS = range(1000, 60001)
_SYSTEM_IDS = range(999, 100, -1)
# Positions in a row, whose first field is the name: `core:x:1000:1000:...` or `docker:x:112:core`.
_PASSWORD = 1
_ID = 2
_GID = 3
_MEMBERS = 3
_COMMENT_HOME_SHELL = (4, 5, 6)

Row = list[str]


class Table:
    """A file of colon-separated fields. Lines that are not entries are kept as they are."""

    def __init__(self, text: str, width: int) -> None:
        lines = text.removesuffix("\n").split("\n") if text else []
        self._lines = [line.split(":") for line in lines]
        self._width = width

    def __iter__(self) -> Iterator[Row]:
        return (row for row in self._lines if self._is_entry(row))

    def _is_entry(self, row: Row) -> bool:
        if len(row) != self._width:
            return False
        name = row[0]
        return name != "" and not name.startswith(("#", "+", "-"))  # Comments and NIS lines.

    def get(self, name: str) -> Row | None:
        return next((row for row in self if row[0].strip() == name), None)

    def add(self, row: Row) -> None:
        self._lines.append(list(row))

    def text(self) -> str:
        return "".join(":".join(row) + "\n" for row in self._lines)


@dataclass(slots=True)
class MergeHistory:
    """What earlier merges know, as keys such as "/etc/passwd:core" and "member:docker:core".

    Attributes:
        offered: the optional entries that an image has had.
        own: the memberships that the administrator granted before an image did.
    """

    offered: set[str] = field(default_factory=set)
    own: set[str] = field(default_factory=set)


@dataclass(frozen=True, slots=True)
class Result:
    """The new text of the files that change, in the order of `FILES`, and the notes by file."""

    texts: Mapping[str, str]
    notes: Mapping[str, list[str]]
    history: MergeHistory


def tables(texts: Mapping[str, str]) -> dict[str, Table]:
    """Parse all `FILES`. A missing one is empty."""
    return {path: Table(texts.get(path, ""), width) for path, width in FILES.items()}


def is_regular(row: Row) -> bool:
    """Return whether an entry of the image's passwd or group is not a system account."""
    return int(row[_ID]) in REGULAR_IDS


def merge(
    base: Mapping[str, str],
    image: Mapping[str, str],
    local: Mapping[str, str],
    history: MergeHistory,
) -> Result:
    """Merge the files, given as text by path. `local` lacks the files that do not exist."""
    merger = _Merger(tables(base), tables(image), tables(local), history)
    before = {path: table.text() for path, table in merger.local.items()}
    merger.run()
    texts = {}
    for path, table in merger.local.items():
        stays_missing = path in (SUBUID, SUBGID) and path not in local
        if table.text() != before[path] and not stays_missing:
            texts[path] = table.text()
    return Result(texts, merger.notes, merger.history)


class _Merger:
    def __init__(
        self,
        base: Mapping[str, Table],
        image: Mapping[str, Table],
        local: Mapping[str, Table],
        history: MergeHistory,
    ) -> None:
        self.base = base
        self.image = image
        self.local = local
        self.history = MergeHistory(history.offered | _optional(base), set(history.own))
        self.notes: dict[str, list[str]] = {}
        self._groups_changed = local[GROUP].text() != image[GROUP].text()
        """If not, the local file is the image's own, so the administrator granted nothing in it."""
        self._created: set[tuple[str, str]] = set()
        """The file and the name of each account that this merge has added."""

    def run(self) -> None:
        for path in (GROUP, PASSWD):
            # Without root, the file was lost or truncated, and not edited.
            damaged = self.local[path].get("root") is None
            for row in self.image[path]:
                self._account(path, row, damaged=damaged)
        for row in self.image[PASSWD]:
            self._user_fields(row)
        self._shadow_entries(PASSWD, SHADOW)
        self._shadow_entries(GROUP, GSHADOW)
        self._memberships()
        for path in (SUBUID, SUBGID):
            self._subordinate_ids(path)
        self.history.offered |= _optional(self.image)

    def _account(self, path: str, row: Row, *, damaged: bool) -> None:
        name = row[0]
        wanted_id = row[_ID]
        kind, id_kind = _KINDS[path]
        if existing := self.local[path].get(name):
            is_new = self.base[path].get(name) is None
            if is_new and existing[_ID] != wanted_id:
                self.notes.setdefault(path, []).append(
                    f"The release adds the {kind} {name} with {id_kind} {wanted_id}, but your "
                    f"{kind} {name} with {id_kind} {existing[_ID]} is used in its place."
                )
            return
        removed_locally = is_regular(row) and f"{path}:{name}" in self.history.offered
        if damaged or not removed_locally:
            self._add_account(path, row)

    def _add_account(self, path: str, row: Row) -> None:
        name = row[0]
        wanted_id = row[_ID]
        kind, id_kind = _KINDS[path]
        table = self.local[path]
        new = list(row)
        if holder := next((other for other in table if other[_ID] == wanted_id), None):
            new[_ID] = self._free_id(name, REGULAR_IDS if is_regular(row) else _SYSTEM_IDS)
            self.notes.setdefault(path, []).append(
                f"The release's {kind} {name} got {id_kind} {new[_ID]}, because your {kind} "
                f"{holder[0]} has {id_kind} {wanted_id}."
            )
        if path == GROUP:
            new[_MEMBERS] = ""  # `_memberships` adds those of the members that exist here.
        table.add(new)
        self._created.add((path, name))

    def _free_id(self, name: str, candidates: range) -> str:
        """Return the first of `candidates`, or else a regular ID, that is free as a UID and a GID.

        Accounts called `name` do not count, so a user can get the ID of its own group.
        """
        files = (side[path] for side in (self.local, self.image) for path in (PASSWD, GROUP))
        used = {row[_ID] for table in files for row in table if row[0] != name}
        used |= {row[_GID] for row in self.local[PASSWD]}
        return next(
            str(number) for number in (*candidates, *REGULAR_IDS) if str(number) not in used
        )

    def _user_fields(self, row: Row) -> None:
        local = self.local[PASSWD].get(row[0])
        old = self.base[PASSWD].get(row[0])
        if local is None:
            return
        if old is not None:
            for index in _COMMENT_HOME_SHELL:
                if local[index] == old[index]:
                    local[index] = row[index]
        # The image's GID may belong to another group here, also if passwd itself is the image's.
        group_name = next((group[0] for group in self.image[GROUP] if group[_ID] == row[_GID]), "")
        if local[_GID] == row[_GID] and (group := self.local[GROUP].get(group_name)):
            local[_GID] = group[_ID]

    def _shadow_entries(self, path: str, shadow: str) -> None:
        for row in self.image[shadow]:
            account = self.local[path].get(row[0])
            if account is None or account[_PASSWORD] != "x":  # "x" refers to the shadow file.
                continue
            if self.local[shadow].get(row[0]) is None:
                new = row if shadow == SHADOW else [*row[:_MEMBERS], account[_MEMBERS]]
                self.local[shadow].add(new)

    def _memberships(self) -> None:
        wanted = set(_memberships(self.image))
        for group, user in sorted(wanted | set(_memberships(self.base))):
            key = _membership_key(group, user)
            row = self.local[GROUP].get(group)
            if row is None or self.local[PASSWD].get(user) is None:
                continue
            is_member = user in _members(row)
            if (group, user) not in wanted:
                # The image dropped the membership. It stays only if the administrator granted it.
                if is_member and key not in self.history.own:
                    is_member = False
                    self.history.offered.discard(key)
            elif key not in self.history.offered or (GROUP, group) in self._created:
                # The membership is offered now. If it exists already, it may be a local one.
                if is_member and self._groups_changed:
                    self.history.own.add(key)
                is_member = True
            for entry in filter(None, (row, self.local[GSHADOW].get(group))):
                _set_member(entry, user, is_member=is_member)

    def _subordinate_ids(self, path: str) -> None:
        """Add the image's ranges that are offered for the first time, moved if they overlap."""
        table = self.local[path]
        for name, start, count in self.image[path]:
            offered = f"{path}:{name}" in self.history.offered
            # A range need not belong to an account: podman's --userns=auto reads `containers`.
            removed = self.image[PASSWD].get(name) and not self.local[PASSWD].get(name)
            if offered or table.get(name) or removed:
                continue
            used = [
                range(int(first), int(first) + int(size))
                for _, first, size in table
                if first.isdecimal() and size.strip().isdecimal()
            ]
            table.add([name, str(_free_start(int(start), int(count), used)), count])


def _free_start(start: int, count: int, used: Collection[range]) -> int:
    overlaps = any(start < other.stop and other.start < start + count for other in used)
    return max(other.stop for other in used) if overlaps else start


def _members(row: Row) -> list[str]:
    return row[_MEMBERS].replace(",", " ").split()


def _set_member(row: Row, user: str, *, is_member: bool) -> None:
    if is_member != (user in _members(row)):
        others = [name for name in _members(row) if name != user]
        row[_MEMBERS] = ",".join([*others, user] if is_member else others)


def _memberships(files: Mapping[str, Table]) -> Iterator[tuple[str, str]]:
    return ((row[0], user) for row in files[GROUP] for user in _members(row))


def _membership_key(group: str, user: str) -> str:
    return f"member:{group}:{user}"


def _optional(files: Mapping[str, Table]) -> set[str]:
    """Return the keys of an image's entries that the administrator may remove."""
    return {
        *(f"{path}:{row[0]}" for path in (PASSWD, GROUP) for row in files[path] if is_regular(row)),
        *(f"{path}:{row[0]}" for path in (SUBUID, SUBGID) for row in files[path]),
        *(_membership_key(group, user) for group, user in _memberships(files)),
    }
