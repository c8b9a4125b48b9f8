"""Where a client's settings come from."""

import json
from pathlib import Path

import pytest

import rdb_client as rdb


def test_rdbctls_variables_are_the_defaults(secured, monkeypatch, name):
    Path("token").write_text(f"\ufeff{secured.token}\r\n")
    monkeypatch.setenv("RDBCTL_ENDPOINTS", f"localhost:{secured.port}")
    monkeypatch.setenv("RDBCTL_CACERT", str(secured.certs / "ca.crt"))
    monkeypatch.setenv("RDBCTL_TOKEN_FILE", "token")
    monkeypatch.setenv("RDBCTL_TIMEOUT", "1m 500ms")

    with rdb.connect() as db:
        assert db.collection(name).increment("n") == 1
        assert db._session.settings.timeout == 60.5
    with rdb.connect(token="wrong") as db, pytest.raises(rdb.AuthError):
        db.collection(name).get("n")

    monkeypatch.delenv("RDBCTL_TOKEN_FILE")
    with rdb.connect(cert=secured.certs / "admin.crt", key=secured.certs / "admin.key") as db:
        assert db.collection(name).increment("n") == 2


def test_the_ca_of_a_dev_cluster_is_trusted_only_for_its_local_nodes(ca):
    def describe(url):
        Path("rdb-dev/dev.json").write_text(json.dumps({"ca": str(ca), "nodes": [{"https": url}]}))

    Path("rdb-dev").mkdir()
    describe("https://localhost:1")
    assert rdb.connect().endpoints == ["https://localhost:1"]
    assert rdb.connect().ca == rdb.connect("127.0.0.1:1").ca == str(ca)
    assert rdb.connect("db.invalid:1").ca is None

    describe("https://db.invalid:1")
    assert rdb.connect().endpoints == ["https://localhost:8443"]
    assert rdb.connect().ca is None


@pytest.mark.parametrize(
    ("settings", "text"),
    [
        ({"endpoints": []}, "at least one URL"),
        ({"endpoints": "http://db.invalid"}, "https://HOST:PORT"),
        ({"endpoints": "db.invalid:port"}, "https://HOST:PORT"),
        ({"endpoints": "https://ann:secret@db.invalid"}, "user or password"),
        ({"ca": "missing.crt"}, "CA certificate missing.crt.*No such file"),
        ({"ca": __file__}, "cannot load the CA certificate"),
        ({"cert": "-----BEGIN secret"}, "cert must be the path"),
        ({"key": "client.key"}, "needs its certificate"),
        ({"token": "a\nsecret"}, "token must have"),
        ({"timeout": 0}, "timeout must be a positive"),
    ],
)
def test_a_wrong_setting_is_named_without_its_secret(settings, text):
    with pytest.raises((TypeError, ValueError), match=text) as raised:
        rdb.connect(**settings)
    assert "secret" not in str(raised.value)
