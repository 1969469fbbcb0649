"""`make patroni`: runs three members, three client sidecars and three Patronis with PostgreSQL until Ctrl-C."""

import os
import signal
from contextlib import suppress

from nodes import SCRIPTS, log_directory, patroni_cluster
from stores import coterie_store


def main() -> None:
    logs = log_directory("demo")
    print(f"starting; the logs are in {logs}", flush=True)
    with coterie_store(logs) as store, patroni_cluster(store.sections, logs) as cluster:
        print(cluster.patronictl("list"))
        for node in cluster.nodes:
            print(f"{node.name}: Patroni has the process ID {node.patroni.process.pid}; psql {node.dsn}")

        patronictl = f"COTERIE_TOKEN={os.environ['COTERIE_TOKEN']} {SCRIPTS / 'patronictl'}"
        print(f"\nTry in another terminal:\n  {patronictl} -c {cluster.nodes[0].config} switchover")
        print("\nCtrl-C stops everything and deletes the databases.", flush=True)
        signal.pause()


if __name__ == "__main__":
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.default_int_handler)
    with suppress(KeyboardInterrupt):
        main()
