"""Tokens and certificates whose files change."""

import shutil
from pathlib import Path

import pytest

from cluster import PATIENCE_SECONDS

from ..relay import after, lose_response, reject
from ._adapter import rdb
from .support import fails


@pytest.fixture
def token_file(monkeypatch):
    file = Path("token").resolve()
    file.write_text("first")
    monkeypatch.setenv("RDBCTL_TOKEN_FILE", "token")
    return file


def connect(cluster, **settings):
    settings = {"ca": cluster.certs / "ca.crt"} | settings
    return rdb.connect(cluster.url(), timeout=PATIENCE_SECONDS, **settings)


async def test_a_rejected_token_is_read_again(secured, token_file, name, monkeypatch):
    async with connect(secured) as db:
        monkeypatch.chdir("/")
        for unusable in ["second-token", ""]:
            token_file.write_text(unusable)
            with pytest.raises(rdb.AuthError):
                await db.collection(name).increment("n")

        token_file.write_text(secured.token)
        assert await db.collection(name).increment("n") == 1


async def test_a_watch_continues_with_the_next_token(secured, token_file, name):
    def create_token():
        secured.rdbctl("auth", "role", "put", name, "--on", name, "--allow=read")
        return secured.rdbctl("auth", "token", "create", "--role", name)

    secured.create(name, "ordered")
    version = secured.put(name, "a", "1")
    token_file.write_text(create_token())
    (old,) = [it for it in secured.json("GET", "/v1/auth/tokens")["tokens"] if it["role"] == name]

    async with connect(secured) as db, db.collection(name).watch(cursor=version) as watch:
        token_file.write_text(create_token())
        secured.rdbctl("auth", "token", "revoke", old["id"])
        secured.put(name, "a", "2")
        assert (await anext(watch)).events[0].row.value == b"2"


async def test_rejected_certificates_are_read_again(secured, cluster, name):
    def install(source, *files):
        for file in files:
            shutil.copy(source.certs / file, file)

    install(cluster, "ca.crt", "admin.crt", "admin.key")
    async with connect(secured, ca="ca.crt", cert="admin.crt", key="admin.key") as db:
        for file, text in [
            ("ca.crt", "not trusted"),
            ("admin.crt", "`cert`"),
            ("admin.key", "`cert`"),
        ]:
            with fails(rdb.AuthError, "tls", text):
                await db.collection(name).increment("n")
            install(secured, file)

        assert await db.collection(name).increment("n") == 1


async def test_an_unknown_write_is_not_repeated_with_another_token(relay, ca, name, token_file):
    # A node keeps the idempotency keys of each principal apart.
    rotate = after(lambda: token_file.write_text("second-token"), reject(401, "token_expired"))
    relay.plan("increment", lose_response, rotate)

    async with rdb.connect(relay.url, ca=ca, timeout=PATIENCE_SECONDS) as db:
        with fails(rdb.OutcomeUnknown, "token_expired"):
            await db.collection(name).increment("n")
    assert len(relay.requests) == 2


async def test_events_say_who_changed_a_row_and_a_past_revision_shows_its_value(secured, name):
    secured.create(name, "ordered")
    async with connect(secured, token=secured.token) as db:
        flags = db.collection(name)
        first = await flags.put("a", "1")
        await flags.put("a", "2")
        await flags.delete("a")

        events = []
        async with flags.watch(cursor=first) as watch:
            while len(events) < 2:
                events += (await anext(watch)).events
        assert [(it.author, it.cause) for it in events] == [
            ("token:admin", None),
            ("token:admin", "client"),
        ]
        assert 0 < events[0].time_ms <= events[1].time_ms
        assert (await flags.get("a", revision=first)).value == b"1"
        assert await flags.get("a", revision=first + 2) is None
