"""The classes of tooz's tests that are meant for every driver."""

from tooz.tests.test_coordination import TestAPI
from tooz.tests.test_partitioner import TestPartitioner

__all__ = ["TestAPI", "TestPartitioner"]
