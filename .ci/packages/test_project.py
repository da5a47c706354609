"""A project that has only the wheel. stage.py says which of these tests must fail."""
import os
import signal
import subprocess
import sys
import time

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


def test_a_cluster_by_name(request):
    test_a_producer_without_idempotence(request.getfixturevalue("seedlog_cluster"))


def test_a_skip_before_the_fault(seedlog_cluster):
    seedlog_cluster.fault("on produce 1 lose-response")
    pytest.skip()


@pytest.mark.seedlog_cluster(seed=7)
def test_a_keyword(seedlog_cluster):
    assert seedlog_cluster


def test_a_killed_pytest_leaves_nothing(tmp_path):
    (tmp_path / "test_dies.py").write_text("import os\ndef test_dies(seedlog_broker): os.kill(os.getpid(), 9)")
    # With -s the broker inherits the pipe, so `run` waits for its end too.
    done = subprocess.run([sys.executable, "-m", "pytest", "-s", tmp_path], capture_output=True, timeout=60,
                          env={**os.environ, "TMPDIR": str(tmp_path)})
    assert done.returncode == -signal.SIGKILL
    while any(tmp_path.glob("seedlog-*")):
        time.sleep(0.1)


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
