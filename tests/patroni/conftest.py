"""The suite's options. The logs and histories of a run are in target/test-patroni/logs."""


def pytest_addoption(parser):
    parser.addoption("--short", action="store_true", help="two faults, without etcd, the demo and patronictl")
    parser.addoption("--seed", type=int, default=1, help="chooses the order of the faults, and the members they hit")


def pytest_ignore_collect(collection_path, config):
    return (config.getoption("short") and collection_path.name in ("test_demo.py", "test_patronictl.py")) or None
