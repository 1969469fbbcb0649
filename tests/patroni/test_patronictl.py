"""Every command of patronictl, on one cluster. Each test leaves it healthy, except the last."""

import json
import signal
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
import yaml
from coterie import sync
from patroni.ctl import ctl as commands

from inserter import connect
from nodes import log_directory, patroni_cluster
from pod import wait_until
from stores import coterie_store

TOMORROW = (datetime.now(UTC) + timedelta(days=1)).isoformat()


@pytest.fixture(scope="module")
def logs():
    return log_directory("patronictl")


@pytest.fixture(scope="module")
def store(logs):
    with coterie_store(logs) as store:
        yield store


@pytest.fixture(scope="module")
def cluster(store, logs):
    with patroni_cluster(store.sections, logs) as cluster:
        yield cluster


@pytest.fixture
def entries(store):
    with sync.Client(store.sections[0]["coterie"]["endpoint"]) as client:
        yield client.map("patroni")


@pytest.fixture
def roles(cluster):
    cluster.wait_healthy()
    # patronictl sees what the nodes have published.
    cluster.wait_for_cycles()
    return cluster.wait_healthy()


@pytest.fixture
def ctl(cluster, roles):
    return cluster.patronictl


def ask(node, query):
    with connect(node.dsn) as connection:
        return connection.execute(query).fetchone()[0]


def eventually(condition, what):
    wait_until(condition, what, interval=1)


def test_no_command_is_left_out():
    source = Path(__file__).read_text()
    assert [name for name in commands.commands if f'ctl("{name}"' not in source] == []


def test_the_members_are_shown_and_reached(ctl, roles):
    listed = {member["Role"]: member["Member"] for member in json.loads(ctl("list", "--format=json"))}
    assert (listed["Leader"], listed["Sync Standby"], len(listed)) == (roles.primary.name, roles.standby.name, 3)
    assert f"+ {roles.standby.name}" in ctl("topology")
    assert ctl("version", "shop").count("PostgreSQL") == 3

    with connect(roles.primary.dsn) as connection:
        port, password = connection.info.port, connection.info.password
    assert f"port={port}" in ctl("dsn")
    shown = ctl("query", "--username=postgres", "--password", "--command=SHOW port", answers=password + "\n")
    assert str(port) in shown.split()


def test_an_edited_configuration_reaches_every_node(ctl, cluster):
    ctl("edit-config", "--force", "--quiet", "--pg=work_mem=7MB", "--set=retry_timeout=7")
    assert "work_mem: 7MB" in ctl("show-config")
    eventually(lambda: all(ask(node, "SHOW work_mem") == "7MB" for node in cluster.nodes), "the setting applies")


def test_a_reload_publishes_new_tags(ctl, roles):
    file = roles.standby.config
    file.write_text(yaml.safe_dump(yaml.safe_load(file.read_text()) | {"tags": {"rack": "north"}}))
    ctl("reload", "shop", roles.standby.name, "--force")
    eventually(lambda: "rack: north" in ctl("list"), "the tag is listed")


def test_a_cluster_is_paused_and_resumed(ctl):
    ctl("pause", "--wait")
    assert "Maintenance mode: on" in ctl("list")
    ctl("resume", "--wait")
    assert "Maintenance mode" not in ctl("list")


def test_scheduled_events_are_listed_and_flushed(ctl, roles):
    ctl("switchover", "--force", "--candidate", roles.standby.name, "--scheduled", TOMORROW)
    assert "Switchover scheduled" in ctl("list")
    ctl("flush", "shop", "switchover", "--force")
    assert "Switchover scheduled" not in ctl("list")

    ctl("restart", "shop", roles.standby.name, "--force", "--scheduled", TOMORROW)
    eventually(lambda: "Scheduled restart" in ctl("list"), "the restart is listed")
    ctl("flush", "shop", "restart", "--force")
    eventually(lambda: "Scheduled restart" not in ctl("list"), "the restart is gone")


def test_a_standby_is_restarted(ctl, roles):
    before = roles.standby.postgres.postmaster()
    ctl("restart", "shop", roles.standby.name, "--force")
    assert roles.standby.postgres.postmaster() not in (None, before)


def test_a_standby_is_rebuilt(ctl, roles):
    stray = Path(ask(roles.standby, "SHOW data_directory")) / "stray"
    stray.touch()
    ctl("reinit", "shop", roles.standby.name, "--force", "--wait")
    eventually(lambda: not stray.exists(), "the data directory is replaced")


def test_a_switchover_promotes_its_candidate_and_enters_the_history(ctl, cluster, roles):
    ctl("switchover", "--force", "--candidate", roles.standby.name)
    assert cluster.wait_healthy().primary is roles.standby
    eventually(lambda: roles.standby.name in ctl("history"), "the history has the promotion")


def test_a_failover_promotes_its_candidate(ctl, cluster, roles):
    ctl("failover", "--force", "--candidate", roles.standby.name)
    assert cluster.wait_healthy().primary is roles.standby


def test_failsafe_mode_keeps_a_primary_whose_leader_key_has_expired(ctl, cluster, roles, store, entries):
    ctl("edit-config", "--force", "--quiet", "--set=failsafe_mode=true")
    eventually(lambda: entries.get("/service/shop/failsafe"), "the primary has stored the topology")
    postmaster = roles.primary.postgres.postmaster()

    sidecar = store.sidecars[cluster.nodes.index(roles.primary)]
    sidecar.send(signal.SIGSTOP)
    try:
        with sync.Client(store.sections[cluster.nodes.index(roles.standby)]["coterie"]["endpoint"]) as client:
            eventually(lambda: not client.map("patroni").get("/service/shop/leader"), "the leader key expires")
    finally:
        sidecar.send(signal.SIGCONT)

    cluster.wait_for_cycles()
    assert cluster.wait_healthy().primary is roles.primary
    assert roles.primary.postgres.postmaster() == postmaster


def test_a_cluster_becomes_a_standby_cluster_and_returns(ctl, cluster):
    ctl("demote-cluster", "--force", "--restore-command=false")
    assert "Standby Leader" in ctl("list")
    ctl("promote-cluster", "--force")
    assert not ask(cluster.wait_healthy().primary, "SELECT pg_is_in_recovery()")


def test_a_stopped_cluster_is_removed(ctl, cluster, roles, entries):
    for node in cluster.nodes:
        node.patroni.close()
    assert entries.get("/service/shop/config")

    ctl("remove", "shop", answers=f"shop\nYes I am aware\n{roles.primary.name}\n")
    assert list(entries.list()) == []
