"""With `done 0`, run() promises to answer every revoke once its work has ended. A missing answer makes the replica
unready, and an early one would hide stuck work."""

import socket
from collections.abc import Callable

from clients.test_attachment import Attached, attached, fill_buffers  # noqa: F401
from clients.test_clients import built  # noqa: F401
from kit.clock import boottime_ns, wait_until

Start = Callable[..., list[Attached]]


def answers(client: Attached) -> set[int]:
    """The tokens of all `done` lines. Beats show that the client has handled what we have sent so far."""
    received = client.fake.received
    beats = received.count(b"beat\n")
    client.connection.sendall(b"beat 40\n")
    wait_until(lambda: received.count(b"beat\n") > beats + 2, 20, f"{client.language} beats")
    return {int(line[5:]) for line in list(received) if line.startswith(b"done ")}


def test_run_promises_on_each_connection_and_answers_each_revoke(attached: Start) -> None:  # noqa: F811
    for client in attached("run"):
        client.wait_received(b"done 0\n")
        client.fake.received.clear()
        client.connection.shutdown(socket.SHUT_RDWR)
        client.accept(2)
        client.wait_received(b"done 0\n")
        client.revoke(5)  # its work has never started
        client.wait_received(b"done 5\n")

        client.lease(6, ttl_ms=1000)
        client.program.wait_for("started", "6")
        client.lease(6, valid_ms=100, ttl_ms=1000)
        client.program.wait_for("cancelled", "6")
        client.program.send("finish")
        client.program.wait_for("stopped", "6")
        client.revoke(6)  # its work has ended already
        client.wait_received(b"done 6\n")
        client.fake.received.clear()
        client.lease(6)
        client.revoke(6)  # the same token again
        client.wait_received(b"done 6\n")

        client.lease(7)
        client.program.wait_for("started", "7")
        client.revoke(7)
        client.lease(8)
        client.revoke(8)  # the work for 7 is still stuck
        assert answers(client) == {6}, client.language
        client.program.send("finish")
        client.wait_received(b"done 8\n")
        assert [words[1] for words in client.program.lines("started")] == ["6", "7"], client.language


def test_run_answers_a_revoke_from_before_its_start(attached: Start) -> None:  # noqa: F811
    for client in attached("attach_only"):
        client.revoke(7)
        assert not answers(client), client.language
        client.program.send("run")
        client.wait_received(b"done 0\n")
        assert client.fake.received.index(b"done 7\n") < client.fake.received.index(b"done 0\n"), client.language


def test_an_answer_is_not_lost_in_a_full_buffer(attached: Start) -> None:  # noqa: F811
    """A sidecar that was frozen may send its revoke before it reads the beats."""
    clients = attached("run")
    for client in clients:
        client.lease(7)
        client.program.wait_for("started", "7")
    fill_buffers(clients)
    for client in clients:
        client.revoke(7)
        client.program.wait_for("cancelled", "7")
        client.program.send("finish")
        client.program.wait_for("stopped", "7")
    for client in clients:
        client.fake.reading = True
        client.wait_received(b"done 7\n")


def test_a_new_lease_repeats_the_answer(attached: Start) -> None:  # noqa: F811
    """That lease may come before the next beat. Node needs no repeat, because it drops no answer."""
    for client in attached("run", languages=("c", "python", "go", "java")):
        client.wait_received(b"done 0\n")
        client.revoke(7)
        client.wait_received(b"done 7\n")
        client.fake.received.clear()  # as if it had been dropped
        client.lease(8)
        client.wait_received(b"done 7\n")
        client.program.wait_for("started", "8")


def test_a_callback_that_is_added_later_and_fails_withdraws_the_promise(attached: Start) -> None:  # noqa: F811
    clients = attached("run", env={"THROWS": "1"})
    for client in clients:
        client.wait_received(b"done 0\n")
        client.fake.received.clear()
        client.fake.accept_attach = True
        client.program.send("attach")
        client.program.ask("is_leader")  # it has added the callback
        client.lease(7, valid_ms=2000)  # too short for run() to start work
        client.revoke(7)
        client.program.wait_for("failed")

    def all_are_back() -> bool:
        for client in clients:  # work that the callback has not stopped may go on until the lease ends
            assert not client.disconnected() or boottime_ns() >= client.until_ns - 20_000_000, client.language
        return all(b"lease\n" in client.fake.received for client in clients)
    wait_until(all_are_back, 20, "all attach again")
    for client in clients:
        client.connection = client.fake.attached[-1]
        assert not answers(client), client.language
