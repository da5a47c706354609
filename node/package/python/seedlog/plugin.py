"""The pytest plugin. It starts nothing for a test that asks for neither fixture."""
from __future__ import annotations

from collections.abc import Iterator

import pytest

from seedlog import _servers
from seedlog._servers import Broker, Cluster

# `funcargs` lacks a fixture that a test gets through `getfixturevalue`.
_clusters: dict[pytest.Item, Cluster] = {}


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "seedlog_broker(*flags): further flags for `seedlog dev`")
    config.addinivalue_line("markers", "seedlog_cluster(*flags): further flags for `seedlog chaos`")


def _flags(request: pytest.FixtureRequest, marker: str) -> list[str]:
    found = request.node.get_closest_marker(marker)
    if found and found.kwargs:
        pytest.fail(f'the marker {marker} takes flags, as in {marker}("--flag", 7), and no keywords', pytrace=False)
    return [str(it) for it in found.args] if found else []


@pytest.fixture
def seedlog_broker(request: pytest.FixtureRequest) -> Iterator[Broker]:
    """A new broker for this test."""
    with _servers.broker(_flags(request, "seedlog_broker")) as broker:
        yield broker


@pytest.fixture
def seedlog_cluster(request: pytest.FixtureRequest) -> Iterator[Cluster]:
    """Three new brokers that fail on request. The test fails if its clients have made a mistake."""
    with _servers.cluster(_flags(request, "seedlog_cluster")) as cluster:
        _clusters[request.node] = cluster
        yield cluster
        del _clusters[request.node]


# pytest calls this after the body of a test that has passed. In a teardown, a verdict would count as an error.
@pytest.hookimpl(trylast=True)
def pytest_runtest_call(item: pytest.Item) -> None:
    cluster = _clusters.get(item)
    if cluster and (text := cluster._judge()):
        pytest.fail(text, pytrace=False)
