"""Uses the synchronous client under gevent or eventlet. Run by `test_runtimes.py`."""

import sys

LIBRARY, ENDPOINT, NAME = sys.argv[1:]
if LIBRARY == "gevent":
    from gevent import monkey

    monkey.patch_all()
else:
    import eventlet

    eventlet.monkey_patch()

import asyncio  # noqa: E402
import logging  # noqa: E402
import threading  # noqa: E402
import time  # noqa: E402

from coterie import sync  # noqa: E402

client = sync.Client(ENDPOINT.replace("127.0.0.1", "localhost"))
latch, group = client.map(NAME).latch("open", 1), client.group(NAME)

try:
    with sync.timeout(0.05):
        latch.wait()
except TimeoutError:
    print("timeout")

opening = threading.Thread(target=latch.count_down)
threading.Timer(0, opening.start).start()
latch.wait()
print("yields" if asyncio._get_running_loop() is None else "has a loop")

with client.lock(NAME).acquire(ttl=1) as held:
    busy_until = time.monotonic() + 1.2
    while time.monotonic() < busy_until:
        pass
    print("renewed" if held.is_held() else "lost")

group.create()
worker = group.worker()
worker.handle("threads", lambda _: threading.get_native_id())
running = threading.Thread(target=worker.run)
running.start()
print("greenlet" if group.queue("threads").typed().call(None) == threading.get_native_id() else "thread")
worker.stop()
running.join()


class SlowHandler(logging.Handler):
    def emit(self, record: logging.LogRecord) -> None:
        if record.name == "coterie":
            logged.set()
        else:
            # The SDK's thread logs the failure while this greenlet has the handler's lock.
            group.queue("failing").typed().submit(None)
            time.sleep(0.3)


logged, worker = threading.Event(), group.worker()
logging.getLogger().addHandler(SlowHandler())
worker.handle("failing", lambda _: 1 / 0)
running = threading.Thread(target=worker.run)
running.start()
logging.warning("slow")
logged.wait()
worker.stop()
running.join()
print("logged")
