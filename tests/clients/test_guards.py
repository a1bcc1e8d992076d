"""Each guard with lower, equal, higher and invalid tokens."""

import dataclasses
import multiprocessing
import os
import subprocess
import sys
import threading
import time
import types
import uuid

import pytest

from clients.fences import (FileFence, ObjectFence, StaleFile, StaleObject, effect_key, read_guard,
                            row_update)
from clients.resources import Objects, Register, Sink
from e2e.support.replicas import Closing
from kit.pg_wire import PgError, PgWire
from kit.readme import ROOT, block_with, guides
from kit.redis_server import Redis
from kit.resp import RespError

import object_fence
from http_fence import Fenced
from idempotent import send


def test_postgres(postgres):
    postgres.sql(read_guard("postgres.sql"))
    postgres.sql(read_guard("postgres.sql"))  # running it twice is harmless
    postgres.sql("CREATE TABLE invoice (id int PRIMARY KEY, total int, fence_token bigint)")
    postgres.sql("INSERT INTO invoice VALUES (1, 0, 5)")
    session = PgWire(postgres.port, "super", "app")
    for token in (5, 5, 1796157414879):
        session.ask(f"BEGIN; SELECT gavel_fence('a', {token}); COMMIT")
    with pytest.raises(PgError, match="55000 stale fencing token 1796157414878 for a"):
        session.ask("BEGIN; SELECT gavel_fence('a', 1796157414878); UPDATE invoice SET total = 9;"
                    " COMMIT")
    session.ask("ROLLBACK")
    session.ask("BEGIN; SELECT gavel_fence('b', 1); COMMIT")  # another election
    assert session.ask("SELECT total FROM invoice") == "0"
    # The token column, with the statements shown in the file. New columns start at 0 and accept any token.
    session.ask("ALTER TABLE invoice DROP COLUMN fence_token")
    add = [x[5:] for x in read_guard("postgres.sql").splitlines() if x.startswith("--   ALTER")]
    session.ask(add[0])
    for total, token, written in ((6, 0, False), (6, -5, False), (6, "NULL", False),
                                  (6, 10**14 + 1, False), (6, 9 * 10**18, False), (7, 5, True),
                                  (8, 4, False), (9, 6, True), (10, 10**14, True)):
        session.ask(row_update(total, token, 1))
        assert (session.ask("SELECT total FROM invoice") == str(total)) == written, (total, token)
    session.close()


def test_postgres_raising_the_fence_before_reading_prevents_lost_updates(postgres):
    postgres.sql(read_guard("postgres.sql"))
    postgres.sql("CREATE TABLE account (balance int)")
    postgres.sql("INSERT INTO account VALUES (100)")
    old, new = (PgWire(postgres.port, "super", "app") for _ in range(2))
    old.ask("SELECT gavel_fence('a', 5)")
    late = "BEGIN; SELECT gavel_fence('a', 5); UPDATE account SET balance = balance - 30; COMMIT"
    new.ask("SELECT gavel_fence('a', 6)")
    read = int(new.ask("SELECT balance FROM account"))
    with pytest.raises(PgError, match="stale"):
        old.ask(late)
    new.ask(f"BEGIN; SELECT gavel_fence('a', 6); UPDATE account SET balance = {read} - 10; COMMIT")
    assert new.ask("SELECT balance FROM account") == "90"


@pytest.mark.parametrize("token", ["0", "-5", "NULL", "100000000000001", "9223372036854775807"])
def test_postgres_rejects_invalid_tokens(postgres, token):
    postgres.sql(read_guard("postgres.sql"))
    session = PgWire(postgres.port, "super", "app")
    with pytest.raises(PgError, match="22023 invalid fencing token"):
        session.ask(f"SELECT gavel_fence('a', {token})")
    session.ask("SELECT gavel_fence('a', 1)")
    session.close()


def test_postgres_an_open_transaction_blocks_newer_leaders(postgres):
    postgres.sql(read_guard("postgres.sql"))
    old, new = (PgWire(postgres.port, "super", "app") for _ in range(2))
    old.ask("BEGIN; SELECT gavel_fence('a', 5)")
    order = []

    def newer():
        new.ask("BEGIN; SELECT gavel_fence('a', 6); COMMIT")
        order.append("new")
    thread = threading.Thread(target=newer)
    thread.start()
    thread.join(0.2)
    order.append("old")
    old.ask("COMMIT")
    thread.join(20)
    assert order == ["old", "new"]
    with pytest.raises(PgError, match="stale"):
        old.ask("SELECT gavel_fence('a', 5)")


def test_redis_compares_digits(redis):
    script = read_guard("redis.lua")

    def put(token, value="x"):
        return redis.cli("EVAL", script, 2, "fence", "key", token, value)
    # As plain strings 10 would be less than 9, and as a number Lua would store 10^14 as 1e+14.
    for token in ("9", "10", "10", "99999999999998", "99999999999999", "100000000000000"):
        assert put(token, token) == "OK"
        assert redis.cli("GET", "key") == token
    for token in ("99999999999999", "99", "099999999999999"):
        with pytest.raises(RespError, match="^STALE a newer leader has written with token 100000000000000"):
            put(token)
    assert redis.cli("GET", "key") == "100000000000000"


@pytest.mark.long
def test_the_guide_s_code_for_redis(redis: Redis) -> None:
    code = block_with("guarded_set", *guides("guards")) + "save(2)\nsave(1)"
    done = subprocess.run([sys.executable, "-c", code], cwd=f"{ROOT}/sidecar/clients/guards", text=True, timeout=60,
                          env={"DATABASE_URL": redis.url}, capture_output=True)
    assert "STALE a newer leader has written with token 2" in done.stderr
    assert redis.cli("GET", "{billing}:total") == "42"


def test_redis_rejects_invalid_tokens(redis):
    script = read_guard("redis.lua")
    invalid = ("", "0", "00", "-1", "1e30", "0x10", "1 ", "100000000000001", "999999999999999", "1" * 40)
    for token in invalid:
        with pytest.raises(RespError, match="^BADTOKEN"):
            redis.cli("EVAL", script, 2, "fence", "key", token, "x")
    assert redis.cli("EXISTS", "fence", "key") == 0
    assert redis.cli("EVAL", script, 2, "fence", "key", "007", "x") == "OK"
    assert redis.cli("GET", "fence") == "7"
    redis.cli("SET", "fence", "junk")
    with pytest.raises(RespError, match="^BADFENCE"):
        redis.cli("EVAL", script, 2, "fence", "key", "8", "x")


def call(application, method="PUT", token=None, body=b"x", **more):
    import io
    response = {}
    environ = {"REQUEST_METHOD": method, "wsgi.input": io.BytesIO(body),
               "CONTENT_LENGTH": str(len(body)), **more}
    if token is not None:
        environ["HTTP_FENCING_TOKEN"] = token
    application(environ, lambda status, headers: response.update(status=status))
    return response["status"][:3]


def test_http(folder):
    path = folder + "/fence"
    service = Register()
    fenced = Fenced(service, path)
    assert call(fenced, token="10", body=b"a") == "200"
    assert call(fenced, token="9", body=b"b") == "412" and service.value == b"a"
    assert call(fenced, token="10", body=b"c") == "200" and service.value == b"c"
    for token in (None, "", "0", "-5", "1e9", "\u0661", "100000000000001", "9" * 40):
        assert call(fenced, token=token) == "428", token
    assert call(fenced, "GET") == "200"
    # The token survives a restart.
    again = Fenced(service, path)
    assert call(again, token="9") == "412" and call(again, token="11") == "200"


def test_http_limits_bodies(folder):
    fenced = Fenced(Register(), folder + "/fence", body_most=10)
    assert call(fenced, token="10", body=b"x" * 10) == "200"
    assert call(fenced, token="11", body=b"x" * 11) == "413"
    assert call(fenced, token="11", CONTENT_LENGTH="10") == "400", "the body is too short"
    assert call(fenced, token="11", CONTENT_LENGTH="-1") == "411"
    assert call(fenced, token="11", CONTENT_LENGTH="\u00b2") == "411"  # isdigit() accepts it, int() does not
    assert call(fenced, token="11", HTTP_TRANSFER_ENCODING="chunked") == "411"
    assert call(fenced, token="10") == "200", "refused requests must not raise the fence"


def test_http_a_pause_in_a_body_blocks_nobody(folder):
    class Stuck:
        reached, go = threading.Event(), threading.Event()

        def read(self, length):
            self.reached.set()
            assert self.go.wait(60)
            return b"o" * length
    service = Register()
    fenced = Fenced(service, folder + "/fence")
    statuses = []
    stuck = Stuck()
    old = threading.Thread(target=lambda: statuses.append(
        call(fenced, token="5", CONTENT_LENGTH="3", **{"wsgi.input": stuck})))
    old.start()
    assert stuck.reached.wait(20)
    assert call(fenced, token="6", body=b"new") == "200"
    stuck.go.set()
    old.join(20)
    assert statuses == ["412"] and service.value == b"new"


FORK = multiprocessing.get_context("fork")


def test_http_workers_share_the_fence(folder: str) -> None:
    """Also a single worker that replaces another, and was forked from an application that had loaded earlier."""
    fenced = Fenced(Register(), folder + "/fence")
    worker = FORK.Process(target=call, args=(fenced,), kwargs={"token": "6"})
    worker.start()
    worker.join(20)
    assert call(fenced, token="5") == "412" and call(fenced, token="6") == "200"


@pytest.mark.parametrize("worker", [threading.Thread, FORK.Process])
def test_http_requests_are_handled_one_at_a_time(folder, worker):
    entered, go = FORK.Event(), FORK.Event()
    done = FORK.Array("c", 2)

    def slow(environ, start_response):
        entered.set()
        if environ["HTTP_FENCING_TOKEN"] == "5":
            go.wait(20)
        done.value += environ["HTTP_FENCING_TOKEN"].encode()
        start_response("200 OK", [])
        return [b""]
    fenced = Fenced(slow, folder + "/fence")
    old = worker(target=call, args=(fenced,), kwargs={"token": "5"})
    old.start()
    entered.wait(20)
    new = worker(target=call, args=(fenced,), kwargs={"token": "6"})
    new.start()
    new.join(0.1)
    go.set()
    old.join(20)
    new.join(20)
    assert done.value == b"56"


def test_objects(closing):
    server = closing(Objects())
    store = ObjectFence("127.0.0.1", server.port)
    store.put("/report", b"a", 5)
    condition = store.look("/report", 5)
    store.put("/report", b"b", 6)
    # The tokens were compared before the other write, so the condition no longer holds.
    assert not store.put_if("/report", b"late", 5, condition)
    with pytest.raises(StaleObject):
        store.put("/report", b"late", 5)
    store.put("/report", b"c", 6)
    assert store.get("/report") == (b"c", 6)
    # A newer leader that writes the same content again counts, too.
    store.put("/same", b"a", 5)
    condition = store.look("/same", 5)
    store.put("/same", b"a", 6)
    assert not store.put_if("/same", b"late", 5, condition)
    with pytest.raises(StaleObject):
        store.put("/same", b"late", 5)
    assert store.get("/same") == (b"a", 6)
    # Two leaders that both find no object.
    assert store.put_if("/new", b"a", 6, {"If-None-Match": "*"})
    assert not store.put_if("/new", b"b", 5, {"If-None-Match": "*"})


def test_objects_without_a_token(closing):
    server = closing(Objects())
    store = ObjectFence("127.0.0.1", server.port)
    for body in (b"", b"report", b"-5\n", b"0\n", b"1000000000000000\n", b"12345"):
        server.put("/report", {}, body)
        with pytest.raises(ValueError, match="first line"):
            store.put("/report", b"a", 10)
    for token in (0, -1, 10**14 + 1):
        with pytest.raises(ValueError, match="invalid fencing token"):
            store.put("/new", b"a", token)
        with pytest.raises(ValueError, match="invalid fencing token"):
            store.put_if("/new", b"a", token, store.look("/new", 1))
    store.put("/new", b"a", 1)


def test_objects_in_a_store_without_working_conditions(closing, monkeypatch):
    server = closing(Objects())
    store = ObjectFence("127.0.0.1", server.port)
    server.put("/report", {}, b"5\na")
    etag, body = server.objects["/report"]
    # A compressing proxy makes the ETag weak, and If-Match never matches it.
    server.objects["/report"] = ("W/" + etag, body)
    with pytest.raises(ValueError, match="weak ETag"):
        store.put("/report", b"b", 6)
    server.objects["/report"] = (etag, body)
    refused = []

    def refuse(*_):
        refused.append(412)
        return 412 if len(refused) <= 50 else 500
    server.put = refuse
    monkeypatch.setattr(object_fence, "TRIES", 20, raising=False)
    with pytest.raises(OSError, match="refused 20 times"):
        store.put("/report", b"b", 6)


def test_objects_and_files_read_before_writing(closing, folder):
    """In the order that the guards' docstrings describe."""
    server = closing(Objects())
    store = ObjectFence("127.0.0.1", server.port)
    store.put("/report", b"100", 5)
    condition = store.look("/report", 6)
    assert store.get("/report") == (b"100", 5)
    store.put("/report", b"70", 5)  # late write of the old leader
    assert not store.put_if("/report", b"90", 6, condition)
    store.put("/report", b"", 6)  # instead of DELETE
    with pytest.raises(StaleObject):
        store.put("/report", b"late", 5)
    fence = FileFence(folder + "/report")
    fence.write(b"100", 5)
    number, _ = fence.look()
    assert fence.read() == (b"100", 5)
    fence.write(b"70", 5)
    assert not fence.write_after(number, b"90", 6)
    assert fence.write_after(fence.look()[0], b"60", 6)
    with pytest.raises(StaleFile):
        fence.write_after(fence.look()[0], b"late", 5)
    assert fence.read() == (b"60", 6)


def test_files_reject_invalid_tokens(folder):
    fence = FileFence(folder + "/report")
    for token in (0, -1, 10**14 + 1):
        with pytest.raises(ValueError):
            fence.write(b"a", token)
    fence.write(b"a", 1)


def test_files(folder):
    fence = FileFence(folder + "/report")
    fence.write(b"a\nb", 5)
    number, _ = fence.look()
    fence.write(b"c", 6)
    assert not fence.write_after(number, b"late", 5)
    with pytest.raises(StaleFile):
        fence.write(b"late", 5)
    assert fence.read() == (b"c", 6)
    fence.tidy(older_than_s=-1)
    assert fence.read() == (b"c", 6) and fence.look() == (2, 6)
    for number in (0, 7):  # the next number is free, because it was removed or never used
        assert not fence.write_after(number, b"late", 5) and fence.read() == (b"c", 6)


def test_files_overtaken_after_comparing(folder: str, monkeypatch: pytest.MonkeyPatch) -> None:
    fence = FileFence(folder + "/report")

    def overtaken(source: str, target: str) -> None:
        monkeypatch.undo()
        fence.write(b"new", 6)
        os.link(source, target)
    monkeypatch.setattr(os, "link", overtaken)
    with pytest.raises(StaleFile):
        fence.write(b"late", 5)
    assert fence.read() == (b"new", 6)


def test_files_tidied_while_reading(folder, monkeypatch):
    fence = FileFence(folder + "/report")
    with pytest.raises(FileNotFoundError, match="nothing is written"):
        fence.read()
    fence.write(b"old", 5)
    listed = FileFence._versions

    def overtaken(self):
        found = listed(self)
        monkeypatch.setattr(FileFence, "_versions", listed)
        fence.write(b"new", 6)
        fence.tidy(older_than_s=-1)
        return found
    monkeypatch.setattr(FileFence, "_versions", overtaken)
    assert fence.read() == (b"new", 6)


def test_files_ignore_others_in_the_folder(folder, monkeypatch):
    path = folder + "/report"
    fence = FileFence(path)
    for name in ("v.swp", "v1~", "v0", "version"):
        open(f"{path}/{name}", "w").close()
    fence.write(b"a", 5)
    assert fence.read() == (b"a", 5) and fence.look() == (1, 5)
    # tidy() also removes old files of killed writers, but no others.
    left = f"{path}/.5.{os.getpid()}.0123456789ab"
    open(left, "w").close()
    open(path + "/.profile", "w").close()
    fence.tidy()
    assert os.path.exists(left)
    os.utime(left, (time.time() - 2 * 86400,) * 2)
    fence.tidy()
    assert sorted(os.listdir(path)) == [".profile", "v.swp", "v0", "v1", "v1~", "version"]
    # A writer that was only paused finds its file removed, and compares again.
    link = os.link

    def tidied(source, target):
        monkeypatch.setattr(os, "link", link)
        os.unlink(source)
        link(source, target)
    monkeypatch.setattr(os, "link", tidied)
    fence.write(b"b", 6)
    assert fence.read() == (b"b", 6)


def test_idempotency_keys(closing):
    sink = closing(Sink())
    assert effect_key("a", "bc") != effect_key("ab", "c")
    assert effect_key("salary", 7) == effect_key("salary", "7")
    key = effect_key("salary", "2026-11", 7)
    assert [send("127.0.0.1", sink.port, "/guarded", key, "x") for _ in range(3)] == \
        [True, False, False]
    assert sink.effects["/guarded"] == 1


def test_every_2xx_is_a_success(closing: Closing) -> None:
    sink = closing(Sink())
    for sink.status in (202, 204, 299):
        assert send("127.0.0.1", sink.port, "/guarded", effect_key(sink.status), "x")
    for sink.status in (300, 409, 500):
        with pytest.raises(OSError, match=str(sink.status)):
            send("127.0.0.1", sink.port, "/guarded", effect_key(sink.status), "x")


class Plain:
    def method(self) -> None:
        pass


class Named:
    def __str__(self) -> str:
        return "{7}"


@dataclasses.dataclass(slots=True)
class Order:
    shown: object
    hidden: object = dataclasses.field(default=None, repr=False)


def test_keys_that_would_differ_between_processes_are_refused() -> None:
    unstable = ({"a", "b"}, frozenset("ab"), {0, 8}, {Plain()}, types.SimpleNamespace(_a={"a", "b"}),
                object(), Plain(), Plain().method, "a".upper, call,
                (n for n in (1, 2)), map(str, "ab"), memoryview(b"a"), [Named()], {Plain(): 1})
    for value in unstable:
        for part in (value, [(1, value)], {"a": value}, {"a": value}.items(), Order(value),
                     types.SimpleNamespace(a=value)):
            with pytest.raises(TypeError, match="differs between processes"):
                effect_key("salary", part)


def test_other_keys_never_change() -> None:
    """Otherwise an effect would be repeated during an upgrade. The expected key is that of 0.5.0."""
    circle: list[object] = [{}]
    circle.append(circle)
    parts = ("<object object at 0x7f00>", ["{'a', 'b'}"], b"a", 7, 1.5, None, {"b": (1,), "a": 2}, uuid.UUID(int=7),
             Named(), Order({}, hidden=[{"a", "b"}, Plain()]), circle)
    assert effect_key(*parts) == "6590f7fbea8e39a202bd73cb9a6cd062"
    for part in (set(), {"a"}, Order(frozenset()), {"tags": {7}}):  # these sets have only one order
        assert effect_key(part) == effect_key(str(part))
