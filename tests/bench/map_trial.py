"""Measures one cell of the map, with a leader and a standby in a new election."""

import asyncio
import contextlib
import json
import signal
from collections.abc import Callable

from bench.figures import covered
from bench.map_cells import HANG, MARGIN_S, PHASES, RENEWAL_S, TTL_S, Cell, Result
from bench.map_relay import Relay
from bench.map_replica import Pace, Replica, now
from kit.violation import TooSlow

WARM_UP_S = 13  # until the leader's first wait is over, and the standbys poll in step with it
STEADY_S = 6  # of work without a pause ends the trial
GIVE_UP_S = 60  # after the end of the fault
PHASE_ERROR_S = 0.15


class Trial:
    def __init__(self, cell: Cell, store_port: int, election: str, stack: contextlib.ExitStack,
                 hang_commits: Callable[[bool], None] | None = None) -> None:
        """`hang_commits` begins and ends the fault HANG, on a server that no other trial uses."""
        self._hang_commits = hang_commits
        self._cell = cell
        self._pace = Pace()
        self._leader = Replica(cell.store, Relay(store_port), election, "leader", stack)
        self._standby = Replica(cell.store, Relay(store_port), election, "standby", stack)

    async def _is_ready(self) -> bool:
        members = json.loads(await self._leader.get("/v1/members"))["members"]
        ready = {member["identity"]: member["condition"] == "ready" for member in members}
        return bool(self._leader.yeses) and ready == {"leader": True, "standby": self._cell.situation != "dead"}

    async def warm_up(self) -> None:
        """Has no timeout of its own."""
        await self._leader.start_sidecar()
        self._leader.start_application(self._pace)
        while not await self._leader.lease_left_s():
            await asyncio.sleep(0.3)
        await self._standby.start_sidecar()
        if self._cell.situation != "dead":
            self._standby.start_application(self._pace)
        await asyncio.sleep(WARM_UP_S)
        while not await self._is_ready():
            await asyncio.sleep(0.3)
        if self._cell.situation == "work":
            await self._leader.get("/v1/leader?work=5m")  # one piece, which outlasts the trial

    async def _wait_for_phase(self) -> float:
        """Returns the age of the lease."""
        wanted = PHASES[self._cell.phase]
        for attempt in range(8):
            asked = now()
            left = await self._leader.lease_left_s()
            took = now() - asked
            age = TTL_S - MARGIN_S - left + took / 2
            if attempt > 0 and abs(age - wanted) < PHASE_ERROR_S and took < 0.2:
                return age
            pause = 1 + (wanted - age - 1) % RENEWAL_S  # the applications need a second to notice their new pace
            self._pace.fault_begins = self._pace.hurry_until = now() + pause
            await asyncio.sleep(pause)
        raise TooSlow("the fault could not begin at the right age of the lease")

    async def _inject(self) -> None:
        """Returns at the end of the fault."""
        fault, seconds, leader = self._cell.fault, self._cell.seconds, self._leader
        if self._cell.resets:
            self._pace.hurry_until = now() + 2 * seconds
            for i in range(self._cell.resets):
                await asyncio.sleep(seconds if i > 0 else 0)
                leader.relay.reset()
        elif fault == HANG:
            assert self._hang_commits
            await asyncio.to_thread(self._hang_commits, True)
            await asyncio.sleep(seconds)
            await asyncio.to_thread(self._hang_commits, False)
        elif fault.endswith("frozen"):
            if fault == "pod-frozen":
                leader.awake.clear()
            leader.sidecar.signal(signal.SIGSTOP)
            await asyncio.sleep(seconds)
            leader.sidecar.thaw()
            leader.awake.set()
        else:
            relays = [leader.relay, self._standby.relay] if fault.startswith("store") else [leader.relay]
            for relay in relays:
                if fault.endswith("held"):
                    relay.hold()
                else:
                    relay.refuse()
            await asyncio.sleep(seconds)
            for relay in relays:
                await relay.open()

    def _work(self, fault_ended: float) -> list[tuple[float, float]]:
        """A frozen application can't use its yes."""
        awake = fault_ended if self._cell.fault == "pod-frozen" else 0
        return [(max(begins, awake), ends) for begins, ends in self._leader.yeses] + self._standby.yeses

    async def _wait_for_steady_work(self, began: float, ended: float) -> None:
        await asyncio.sleep(max(STEADY_S, began + TTL_S + MARGIN_S - ended))  # by then, the old lease is over
        while (moment := now()) < ended + GIVE_UP_S:
            if covered(self._work(ended), moment - STEADY_S, moment + 1) > STEADY_S + 0.99:
                return
            await asyncio.sleep(1)

    async def measure(self) -> Result:
        age = await self._wait_for_phase()
        began = now()
        await self._inject()
        ended = now()
        await self._wait_for_steady_work(began, ended)
        until = now()
        self._leader.sidecar.assert_running()
        self._standby.sidecar.assert_running()
        old, new = self._leader.yeses, self._standby.yeses
        old_s, new_s, either_s = (covered(yeses, began, until) for yeses in (old, new, old + new))
        gap = until - began - covered(self._work(ended), began, until)
        return Result(self._cell, round(age, 3), round(abs(gap), 3), moved=self._standby.has_led(),
                      overlap=round(abs(old_s + new_s - either_s), 3),
                      work_overlap=round(new_s, 3) if self._cell.situation == "work" else 0)
