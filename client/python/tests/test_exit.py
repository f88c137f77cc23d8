import subprocess
import sys
import unittest

# The handler is registered before the library's own, so it runs later. The sleep stands for a call into OpenSSL.
PROGRAM = """
import atexit, threading, time

began = threading.Event()

def work():
    began.set()
    time.sleep(0.3)
    print("finished", flush=True)

@atexit.register
def use_loop():
    loop.call_soon_threadsafe(work)
    began.wait()

from pbft_client._runtime import runtime
loop = runtime().loop
"""


class ExitTest(unittest.TestCase):
    def test_the_loop_serves_the_last_exit_handler_and_is_idle_when_the_process_ends(self) -> None:
        self.assertEqual(subprocess.check_output([sys.executable, "-c", PROGRAM], timeout=120), b"finished\n")
