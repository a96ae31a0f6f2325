"""1,000 file sources with a task each on one node: the time to create them one after the other, memory and threads, and CPU at rest."""
import os
import time

from cold import running
from measure import connect, cpu_seconds, daemon, figure, levada, memory_mb

CONNECTORS = 1000
REST_SECONDS = 15
IDLE_SECONDS = 10


def main(_options):
    home = daemon("many")
    try:
        worker = connect.Connect(home.rest_url)
        paths = [home.directory / f"in-{number}" / "lines" for number in range(CONNECTORS)]
        for path in paths:
            path.parent.mkdir()
            path.write_text("line\n")
        start, cpu = time.monotonic(), cpu_seconds(home.pid)
        for number, path in enumerate(paths):
            assert worker.create(f"in-{number}", connect.levada_source(path, "lines")).status == 201
        levada.wait_for(lambda: running(home.rest_url) == CONNECTORS, 300, "all connectors run")
        created = {"seconds": time.monotonic() - start, "cpu_seconds": cpu_seconds(home.pid) - cpu}
        time.sleep(REST_SECONDS)
        cpu = cpu_seconds(home.pid)
        time.sleep(IDLE_SECONDS)
        figure("many", who="Levada", connectors=CONNECTORS, **created, rss_mb=memory_mb("VmRSS", home.pid), peak_mb=memory_mb("VmHWM", home.pid),
               threads=len(os.listdir(f"/proc/{home.pid}/task")), idle_cpu_percent=100 * (cpu_seconds(home.pid) - cpu) / IDLE_SECONDS)
    finally:
        home.stop()
