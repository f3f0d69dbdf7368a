"""Random backups, restores and moves, between which an operator makes decisions.

1. A revocation, a halt and a reboot lock outlast a restore. If the database is lost, the restore
   names the token and warns about the rest.
2. No audit ID is used twice.
3. Of the databases that a move has connected, only one starts.
"""

import asyncio
import random
import shutil
from collections import Counter
from dataclasses import replace

import pytest
import sqlalchemy as sa

from services.update_server import data_dir
from services.update_server.auth import tokens
from services.update_server.auth.roles import Grant, Role
from services.update_server.errors import ConflictError
from services.update_server.maintenance import commands
from services.update_server.model import Group, Halt
from services.update_server.store import audit, groups, rows, schema
from services.update_server.store.database import Database
from tests.harness.postgres import postgres


class Operator:
    def __init__(self, work, urls):
        self.work, self.random = work, random.Random(1)
        self.places = [work / "data", *urls]
        self.place = self.places[0]
        self.place.mkdir()
        self.revoked, self.halted, self.locked, self.audit_ids = set(), set(), set(), []
        self.backups = []
        self.was_lost = False

    async def serve(self, action, place=None):
        place = place or self.place
        is_url = isinstance(place, str)
        db = await Database.open(place if is_url else place / "server.db")
        try:
            await data_dir.require_own_database(
                self.work if is_url else place, db, start_empty=False
            )
            async with db.write() as conn:
                await action(conn)
        finally:
            await db.close()

    async def set_up(self, conn):
        await conn.execute(schema.applications.insert().values(id="a"))
        await conn.execute(schema.groups.insert().values(rows.dump(Group("a", "g", "c"))))
        await conn.execute(schema.lock_groups.insert().values(name="g", slots=1))
        for number in range(30):
            await tokens.create(conn, "api", f"user{number}", [Grant(Role.ADMIN)], 0)

    async def check_and_decide(self, conn):
        valid = set(await conn.scalars(sa.select(schema.tokens.c.id)))
        group = await groups.get(conn, "a", "g")
        assert not valid & self.revoked
        assert group.halts.keys() >= self.halted
        holders = set(await conn.scalars(sa.select(schema.lock_clients.c.id)))
        assert holders >= self.locked if self.was_lost else holders == self.locked

        token, name = min(valid), str(len(self.audit_ids))
        await conn.execute(schema.tokens.delete().filter_by(id=token))
        await tokens.revoke(conn, [token])
        await groups.save(conn, group, replace(group, halts=group.halts | {name: Halt(name, 0)}))
        await conn.execute(schema.lock_clients.delete())
        holder = {"group_name": "g", "id": name, "holding": True, "since": 0, "seen": 0}
        await conn.execute(schema.lock_clients.insert().values(holder))
        await audit.record(conn, audit.Actor("olga"), "group.updated")
        self.revoked.add(token)
        self.halted.add(name)
        self.locked = {name}
        self.audit_ids.append(await conn.scalar(sa.select(sa.func.max(schema.audit.c.id))))
        assert self.audit_ids == sorted(set(self.audit_ids))

    async def back_up(self):
        self.backups.append(self.work / f"backup{len(self.backups)}")
        await commands.backup(self.place, self.backups[-1], print)

    async def restore(self):
        lines, backup = [], self.random.choice(self.backups)
        await commands.restore(backup, self.place, lines.append, replace=True, pause=False)
        assert any("group.updated '' by olga" in line for line in lines)

    async def lose(self):
        lines, self.place = [], self.places[0]
        shutil.rmtree(self.place)
        self.was_lost = True
        await commands.restore(self.backups[0], self.place, lines.append, replace=True, pause=True)
        assert all(text in "".join(lines) for text in (*self.revoked, "reboot locks", "later stop"))
        self.revoked, self.halted, self.locked = set(), set(), set()

    async def move(self):
        former = self.place
        self.place = self.random.choice([place for place in self.places if place != former])
        await commands.move(former, self.place, print, replace=True)
        for use in (
            self.serve(self.check_and_decide, former),
            commands.backup(former, self.work / "outdated", print),
            commands.restore(self.backups[0], former, print, replace=True, pause=True),
        ):
            with pytest.raises(ConflictError, match="is out of date|the data of"):
                await use


@pytest.mark.costly
def test_decisions_outlast_restores_and_moves(tmp_path):
    async def run(operator):
        await operator.serve(operator.set_up)
        await operator.back_up()
        steps = ["move"] * 4 + ["restore"] * 4 + ["back_up", "lose"]
        operator.random.shuffle(steps)
        done = Counter()
        for step in steps:
            await operator.serve(operator.check_and_decide)
            done[step, isinstance(operator.place, str)] += 1
            await getattr(operator, step)()
        await operator.serve(operator.check_and_decide)
        assert all(done[step, url] for step in ("move", "restore") for url in (False, True)), done

    with postgres(tmp_path / "postgres") as server:
        asyncio.run(run(Operator(tmp_path, [server.create_database(), server.create_database()])))
