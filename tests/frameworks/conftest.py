"""Builds the example applications, and gives each test a cluster and pods."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from local_cluster import local_cluster

from pod import HOST, Pod, reserved_port, wait_until

ROOT = Path(__file__).resolve().parents[2]
MAVEN = "flock target/java/lock mvn --batch-mode --quiet -Dmaven.test.skip -Dcheckstyle.skip"
BUILDS = {
    "spring": f"mkdir -p target/java && {MAVEN} -f client/java install && {MAVEN} -f examples/spring package",
    "node": "client/typescript/build.sh examples/node",
}
COMMANDS = {
    "spring": ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-jar", "examples/spring/target/billing.jar"],
    "node": ["node", "examples/node/src/main.js"],
    "fastapi": [sys.executable, "-m", "uvicorn", "--app-dir=examples/fastapi", "--no-access-log", "main:app"],
}
ADDRESS_VARIABLES = {
    "spring": ("SERVER_ADDRESS", "SERVER_PORT"),
    "node": ("HOST", "PORT"),
    "fastapi": ("UVICORN_HOST", "UVICORN_PORT"),
}


@pytest.fixture(params=COMMANDS)
def framework(request: pytest.FixtureRequest) -> str:
    if request.param in BUILDS:
        subprocess.run(BUILDS[request.param], shell=True, cwd=ROOT, check=True)
    return str(request.param)


@pytest.fixture
def data_source() -> Iterator[dict[str, str]]:
    """Runs a PostgreSQL server, and returns Spring's variables for it."""
    command = ["pg_virtualenv", "-t", "sh", "-c", 'echo ready "$PGUSER" "$PGPASSWORD"; cat']
    with reserved_port() as port:
        environment = {**os.environ, "PGPORT": str(port)}
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=environment) as server:
            assert server.stdout is not None
            _, user, password = next(line for line in server.stdout if line.startswith(b"ready ")).decode().split()
            yield {
                "SPRING_DATASOURCE_URL": f"jdbc:postgresql://{HOST}:{port}/postgres",
                "SPRING_DATASOURCE_USERNAME": user,
                "SPRING_DATASOURCE_PASSWORD": password,
            }
            server.communicate()


@pytest.fixture
def start_pod(framework: str, request: pytest.FixtureRequest) -> Iterator[Callable[..., Pod]]:
    """Returns a function that starts the application beside an unused client sidecar, and waits until it is ready."""
    shared = {**os.environ, "BOOKING_INTERVAL_MS": "50"}
    if framework == "spring":
        shared |= request.getfixturevalue("data_source")

    with local_cluster("--clients=6", "--restart-delay=1h") as cluster, ExitStack() as stack:
        sidecars = (sidecar for sidecar in cluster.sidecars if sidecar["name"].startswith("client"))

        def start(**variables: str) -> Pod:
            sidecar, port = next(sidecars), stack.enter_context(reserved_port())
            injected = {"COTERIE_ENDPOINT": sidecar["api"], "COTERIE_SOCKET": sidecar["socket"]}
            address = dict(zip(ADDRESS_VARIABLES[framework], (HOST, str(port)), strict=True))

            application = subprocess.Popen(COMMANDS[framework], cwd=ROOT, env=shared | injected | address | variables)
            stack.enter_context(application)
            stack.callback(application.kill)

            pod = Pod(application, port, sidecar)
            wait_until(pod.is_ready, "the pod is ready")
            return pod

        yield start
