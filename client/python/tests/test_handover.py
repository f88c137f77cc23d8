"""Tests how calls reach the loop of the process from other threads and loops."""

import asyncio
import contextvars
import signal
import threading
import unittest
from concurrent.futures import ThreadPoolExecutor

from pbft_client._runtime import block, runtime, schedule

PATIENCE = 120  # This timeout only turns a hang into a failure.
caller = contextvars.ContextVar[int]("caller")


async def identify() -> int:
    await asyncio.sleep(0)
    if caller.get() < 0:
        raise ValueError(caller.get())
    return caller.get()


class HandoverTest(unittest.TestCase):
    def setUp(self) -> None:
        self.begun = threading.Event()
        self.cancelled = threading.Event()

    async def wait_for_ever(self) -> None:
        self.begun.set()
        try:
            await asyncio.Event().wait()
        finally:
            self.cancelled.set()

    def test_each_thread_and_task_gets_its_own_result_in_its_own_context(self) -> None:
        def from_thread(number: int) -> int:
            caller.set(number)
            return block(identify())

        async def from_task(number: int) -> int:
            caller.set(number)
            return await schedule(identify())

        async def from_loop() -> list[int]:
            return await asyncio.gather(*map(from_task, range(100)))

        with ThreadPoolExecutor(20) as pool:
            loops = [pool.submit(lambda: asyncio.run(from_loop())) for _ in range(3)]
            self.assertEqual(list(pool.map(from_thread, range(500), timeout=PATIENCE)), list(range(500)))
            self.assertEqual([loop.result(PATIENCE) for loop in loops], [list(range(100))] * 3)

        self.assertRaises(ValueError, from_thread, -1)
        self.assertRaises(ValueError, asyncio.run, from_task(-1))

    def test_cancelling_a_task_cancels_its_call(self) -> None:
        async def give_up() -> None:
            call = schedule(self.wait_for_ever())
            await asyncio.to_thread(self.begun.wait, PATIENCE)
            call.cancel()

        asyncio.run(give_up())
        self.assertTrue(self.cancelled.wait(PATIENCE))

    @unittest.skipUnless(hasattr(signal, "pthread_kill"), "this system cannot interrupt a thread")
    def test_interrupting_a_thread_cancels_its_call(self) -> None:
        interruptions = [KeyboardInterrupt()]

        def handle(*_: object) -> None:
            if interruptions:
                raise interruptions.pop()

        def interrupt() -> None:
            self.begun.wait(PATIENCE)
            while not self.cancelled.wait(0.01) and interruptions:  # A signal just before the wait does not end it.
                signal.pthread_kill(threading.main_thread().ident or 0, signal.SIGUSR1)

        self.addCleanup(signal.signal, signal.SIGUSR1, signal.signal(signal.SIGUSR1, handle))
        with ThreadPoolExecutor(1) as pool, self.assertRaises(KeyboardInterrupt):
            pool.submit(interrupt)
            block(self.wait_for_ever())
        self.assertTrue(self.cancelled.wait(PATIENCE))

    def test_a_loop_that_is_never_idle_can_still_be_paused_for_a_fork(self) -> None:
        async def spin() -> None:
            self.begun.set()
            while not self.cancelled.is_set():
                await asyncio.sleep(0)

        with ThreadPoolExecutor(1) as pool:
            pool.submit(lambda: block(spin()))
            self.begun.wait(PATIENCE)
            paused = runtime().busy.acquire(timeout=PATIENCE)
            self.cancelled.set()
            self.assertTrue(paused)
            runtime().busy.release()
