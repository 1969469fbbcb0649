"""The store's interface as Patroni calls it, on real sidecars and without PostgreSQL."""

import os
import re
import signal
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from uuid import uuid4

import pytest
import yaml
from coterie import sync
from coterie.testing import Sidecar
from local_cluster import PROGRAMS, local_cluster
from patroni.dcs import get_dcs
from patroni.exceptions import DCSError, PatroniFatalException

from nodes import SCRIPTS, configuration
from pod import HOST, PATIENCE, reserved_port, wait_until


@pytest.fixture(scope="module")
def sidecars():
    with local_cluster("--members=1", "--clients=3", "--restart-delay=1s") as cluster:
        yield dict(zip(("member", "client", "to kill", "to drain"), cluster.sidecars, strict=True))


@pytest.fixture
def entries(sidecars):
    with sync.Client(sidecars["member"]["api"], timeout=60) as client:
        yield client.map(uuid4().hex)


@pytest.fixture
def store(sidecars, entries):
    def open_store(name, *, watches=False, section=None, **config):
        section = {"endpoint": sidecars["client"]["api"], "map": entries.name} | (section or {})
        defaults = {"scope": "shop", "ttl": 600, "retry_timeout": 90, "patronictl": not watches}
        return get_dcs(defaults | {"name": name, "coterie": section} | config)

    return open_store


@contextmanager
def paused(sidecar):
    os.kill(sidecar["pid"], signal.SIGSTOP)
    try:
        yield
    finally:
        os.kill(sidecar["pid"], signal.SIGCONT)


def test_one_node_initializes_the_cluster(store):
    a, b = store("a"), store("b")
    assert a.get_cluster().initialize is None
    assert a.initialize() and not b.initialize()
    assert b.get_cluster().initialize == ""

    assert a.cancel_initialization() and b.initialize()
    assert b.initialize(create_new=False, sysid="7")
    assert a.get_cluster().initialize == "7"


def test_only_the_leader_renews_or_deletes_the_leader_key(store):
    a, b = store("a"), store("b")
    assert a.acquire_leader_lock() and not b.acquire_leader_lock()
    view = a.get_cluster()
    assert not b.update_leader(view, None) and not b.delete_leader(view.leader)

    assert b.take_leader()
    assert not a.update_leader(view, None) and not a.delete_leader(view.leader)
    assert b.update_leader(view, None) and b.delete_leader(view.leader)
    assert a.get_cluster().leader is None


def test_one_node_wins_when_a_late_renewal_races_with_claims(store, entries):
    former, *rivals = (store(name) for name in "abc")
    with ThreadPoolExecutor() as threads:
        for _ in range(20):
            assert former.take_leader()
            view = former.get_cluster()
            entries.delete(former.leader_path)

            calls = [threads.submit(former.update_leader, view, None)]
            calls += [threads.submit(rival.acquire_leader_lock) for rival in rivals]
            winners = [name for name, call in zip("abc", calls, strict=True) if call.result()]
            assert winners == [former.get_cluster().leader.name]


@pytest.mark.parametrize("claim", ["acquire_leader_lock", "take_leader"])
def test_the_keys_of_a_silent_node_expire(store, entries, claim):
    a = store("a", ttl=1)
    assert a.touch_member({"role": "primary"}) and getattr(a, claim)()
    wait_until(lambda: not list(entries.list()), "the keys expire")


def test_a_renewal_keeps_the_version_and_applies_a_new_ttl(store, entries):
    a = store("a")
    assert a.acquire_leader_lock() and a.touch_member({"role": "primary"})
    before = {key: entries.get_with_expiry(key) for key in (a.leader_path, a.member_path)}

    a.reload_config({"ttl": 6_000, "loop_wait": 10, "retry_timeout": 30})
    assert a.watch(None, 0)
    assert a.update_leader(a.get_cluster(), None) and a.touch_member({"role": "primary"})
    for key, (entry, expiry) in before.items():
        renewed, later = entries.get_with_expiry(key)
        assert renewed == entry and later.at > expiry.at + 5_000


def test_a_renewal_restores_keys_that_have_ended_since_the_read(store, entries):
    a = store("a")
    assert a.acquire_leader_lock() and a.touch_member({"role": "primary"})
    view = a.get_cluster()
    entries.drop()

    assert a.update_leader(view, None) and a.touch_member({"role": "primary"})
    assert a.get_cluster().leader.data == {"role": "primary"}


@pytest.mark.parametrize(("method", "field"), [("config", "config"), ("failover", "failover"), ("sync_state", "sync")])
def test_a_write_with_an_old_version_fails(store, method, field):
    a = store("a")
    write = getattr(a, f"set_{method}_value")
    assert write('{"leader":"a"}')
    version = getattr(a.get_cluster(), field).version
    assert write('{"leader":"b"}', version)
    assert write('{"leader":"c"}', version) is False


def test_the_synchronous_state_is_deleted_only_at_its_version(store):
    a = store("a")
    first = a.write_sync_state("a", ["b"], 0)
    second = a.write_sync_state("a", ["c"], 0, first.version)
    assert not a.delete_sync_state(first.version)
    assert a.get_cluster().sync == second
    assert a.delete_sync_state(second.version) and a.get_cluster().sync.is_empty


def test_other_nodes_read_status_history_and_failsafe_topology(store):
    a = store("a")
    assert a.acquire_leader_lock() and a.set_history_value('[[1,2,"reason"]]')
    assert a.update_leader(a.get_cluster(), 42, {"slot": 40}, {"a": "url"})

    view = store("b").get_cluster()
    assert (view.status.last_lsn, view.status.slots, view.failsafe) == (42, {"slot": 40}, {"a": "url"})
    assert view.history.lines == [[1, 2, "reason"]]


def test_damaged_values_do_not_hide_the_leader(store, entries):
    a = store("a")
    for key in ("config", "status", "sync", "history", "failsafe", "failover", "members/a"):
        entries.put(a.client_path(key), b"\xff{")
    assert a.acquire_leader_lock() and a.get_cluster().leader.name == "a"


def test_a_value_that_patroni_cannot_parse_counts_as_an_outage(store):
    a = store("a")
    assert a.set_failover_value('{"scheduled_at":"soon"}')
    with pytest.raises(DCSError, match="soon"):
        a.get_cluster()


def test_each_citus_group_has_a_leader_and_the_coordinator_sees_all(store):
    groups = [store(f"node-{group}", citus={"group": group, "database": "shop"}) for group in (0, 1, 10)]
    coordinator, worker, _ = groups
    assert all(group.acquire_leader_lock() for group in groups)

    view = coordinator.get_cluster()
    assert view.leader.name == worker.get_mpp_coordinator().leader.name == "node-0"
    assert {group: each.leader.name for group, each in view.workers.items()} == {1: "node-1", 10: "node-10"}

    assert worker.delete_cluster()
    assert list(coordinator.get_cluster().workers) == [10]


def test_removing_a_large_cluster_leaves_its_neighbours(store, entries):
    a, neighbour = store("a"), store("a", scope="shop2")
    assert neighbour.initialize()
    for index in range(130):
        entries.put(a.client_path(f"members/{index}"), "{}")

    assert a.delete_cluster()
    assert [entry.key for entry in entries.list()] == ["/service/shop2/initialize"]


def test_a_replica_is_woken_by_leader_status_and_configuration(store, entries):
    a, b = store("a"), store("b", watches=True)
    for change in (
        a.acquire_leader_lock,
        lambda: a.write_leader_optime(42),
        lambda: a.set_config_value("{}"),
        lambda: a.delete_leader(a.get_cluster().leader),
        entries.drop,
        a.acquire_leader_lock,
    ):
        assert not b.watch(None, 0)
        change()
        assert b.watch(None, PATIENCE)


def test_a_leader_is_not_woken_by_its_own_cycle(store):
    a = store("a", watches=True)
    assert a.acquire_leader_lock() and a.watch(None, PATIENCE)
    assert a.update_leader(a.get_cluster(), 42) and a.touch_member({"role": "primary"})
    assert not a.watch(None, 0.5)


def test_the_lead_and_the_watch_outlast_a_restart_of_the_sidecar(store, sidecars):
    a = store("a", watches=True, section={"endpoint": sidecars["to kill"]["api"]})
    assert a.acquire_leader_lock() and a.watch(None, PATIENCE)
    view = a.get_cluster()

    os.kill(sidecars["to kill"]["pid"], signal.SIGKILL)
    assert store("b").set_config_value("{}")
    assert a.update_leader(view, None) and a.get_cluster().leader == view.leader
    assert a.watch(None, PATIENCE)


def test_a_terminating_pod_keeps_the_lead_until_patroni_releases_it(store, sidecars, monkeypatch):
    socket = sidecars["to drain"]["socket"]
    monkeypatch.setenv("COTERIE_SOCKET", socket)
    a = store("a", coterie={})
    assert a.acquire_leader_lock()

    subprocess.run([PROGRAMS / "coterie-sidecar", "drain", "--socket", socket], check=True)
    assert a.delete_leader(a.get_cluster().leader)


def test_an_outage_is_not_taken_for_a_lost_election(store, sidecars):
    a = store("a")
    assert a.acquire_leader_lock()
    view = a.get_cluster()

    a.set_retry_timeout(1)
    with paused(sidecars["client"]):
        for call in (a.get_cluster, a.acquire_leader_lock, lambda: a.update_leader(view, None)):
            with pytest.raises(DCSError):
                call()
        assert a.write_sync_state("a", None, 0) is None

    a.set_retry_timeout(90)
    assert a.update_leader(a.get_cluster(), None)


@pytest.mark.parametrize("claim", ["acquire_leader_lock", "take_leader", "update_leader"])
def test_the_calls_of_a_leader_fail_before_its_key_expires(store, sidecars, caplog, monkeypatch, claim):
    # Only the waits that the store reports advance its clock, so the machine's speed does not matter.
    def waited():
        return sum(map(float, re.findall(r"no answer within ([\d.]+) s", caplog.text)))

    monkeypatch.setattr("coterie_patroni.store.monotonic", waited)
    a = store("a", ttl=2, retry_timeout=30)
    if claim == "update_leader":
        assert store("a").take_leader() and a.update_leader(a.get_cluster(), None)
    else:
        assert getattr(a, claim)()

    with paused(sidecars["client"]):
        assert not a.set_history_value("[]") and not a.touch_member({"role": "primary"})
        with pytest.raises(DCSError):
            a.get_cluster()
    assert 0 < waited() < a.ttl

    # In failsafe mode a primary outlasts its key, and must be able to write it again.
    monkeypatch.setattr("coterie_patroni.store.monotonic", lambda: a.ttl)
    assert a.take_leader()


def test_a_failed_read_names_its_cause(store):
    with reserved_port() as port, pytest.raises(DCSError, match=r"unreachable|check the sidecar"):
        store("a", section={"endpoint": f"http://{HOST}:{port}"}, retry_timeout=1).get_cluster()
    with pytest.raises(DCSError, match="invalid_argument: map"):
        store("a", section={"map": "a/b"}).get_cluster()
    with pytest.raises(DCSError, match="missing"):
        store("a", section={"partition_group": "missing"}, retry_timeout=3).get_cluster()


@pytest.fixture(scope="module")
def in_memory():
    with Sidecar(PROGRAMS / "coterie-sidecar") as sidecar:
        yield {"endpoint": sidecar.endpoint}


@pytest.mark.parametrize("section", [{}, {"partition_group": "data"}])
def test_a_node_refuses_a_partition_group_in_memory(store, in_memory, section):
    with pytest.raises(PatroniFatalException, match=r"data is kept in memory.*type Raft.*allow_in_memory: true"):
        store("a", watches=True, section=in_memory | section).get_cluster()


def test_a_partition_group_in_memory_serves_patronictl_and_a_node_that_allows_it(store, in_memory):
    node = store("a", watches=True, section=in_memory | {"allow_in_memory": True})
    assert node.get_cluster().leader is None and node.acquire_leader_lock()
    assert store("ctl", section=in_memory).get_cluster().leader.name == "a"


@pytest.mark.parametrize("section", [{"maps": "a"}, {"map": 7}, {"endpoint": "ftp://"}, {"allow_in_memory": "false"}])
def test_a_wrong_setting_is_named(store, section):
    with pytest.raises(PatroniFatalException, match=f"coterie.*{next(iter(section))}"):
        store("a", section=section)


@pytest.mark.parametrize(("section", "problem"), [({}, ""), ({"maps": "a"}, "coterie.maps: is not a setting")])
def test_a_file_is_validated(tmp_path, section, problem):
    with reserved_port() as api_port, reserved_port() as port:
        config = configuration(tmp_path, api_port, port, "secret") | {"coterie": section}
        # Patroni requires these, and rejects 127.0.0.1 in them.
        config["restapi"]["connect_address"] = f"127.0.0.2:{api_port}"
        config["postgresql"]["connect_address"] = f"127.0.0.2:{port}"
        (tmp_path / "patroni.yaml").write_text(yaml.safe_dump(config))

        command = [SCRIPTS / "coterie-patroni-validate", "patroni.yaml"]
        result = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert result.returncode == bool(problem) and problem in result.stderr, result.stderr
