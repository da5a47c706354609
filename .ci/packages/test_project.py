"""A project that has only the wheel. stage.py says which of these tests must fail."""
import os

import pytest
from confluent_kafka import Producer


def write(server, **settings):
    producer = Producer({"bootstrap.servers": server.bootstrap, **settings})
    producer.produce("orders", "one")
    assert producer.flush(60) == 0
    return producer


@pytest.mark.seedlog_broker("--config", "num.partitions=3")
def test_a_broker_takes_flags(seedlog_broker):
    assert len(write(seedlog_broker).list_topics("orders").topics["orders"].partitions) == 3


@pytest.mark.seedlog_cluster("--no-such-flag")
def test_a_wrong_flag(seedlog_cluster):
    assert seedlog_cluster


def test_an_idempotent_producer(seedlog_cluster):
    seedlog_cluster.fault("on produce 1 lose-response")
    write(seedlog_cluster, **{"enable.idempotence": True})
    assert seedlog_cluster.report()["counts"]["acknowledged"] == 1


def test_a_producer_without_idempotence(seedlog_cluster):
    seedlog_cluster.fault("on produce 1 lose-response")
    write(seedlog_cluster)


@pytest.fixture
def late_writer(seedlog_cluster):
    yield
    seedlog_cluster.fault("on produce 1 lose-response")
    write(seedlog_cluster)


def test_a_mistake_in_a_teardown(late_writer, seedlog_cluster):
    write(seedlog_cluster, **{"enable.idempotence": True})


def test_no_fixture_starts_no_process():
    with pytest.raises(ChildProcessError):
        os.waitpid(-1, os.WNOHANG)
