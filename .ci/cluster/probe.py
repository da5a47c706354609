"""Single Produce requests with acks=all to one broker. A real client would retry at another, and hide the response."""

import itertools
import time

from harness import wire
from harness.broker import Broker
from traffic import TOPIC, Traffic

# NOT_LEADER_OR_FOLLOWER, REQUEST_TIMED_OUT, NOT_ENOUGH_REPLICAS and NOT_ENOUGH_REPLICAS_AFTER_APPEND
RETRIABLE = (6, 7, 19, 20)
# Above the values of the traffic's own producer.
VALUES = itertools.count(10**9)


class Probe:
    """Sends one record in its constructor, and adds what happens to the traffic's history."""

    def __init__(self, traffic: Traffic, broker: Broker, partition: int, timeout_ms: int) -> None:
        value = next(VALUES)
        self.events, self.addr = traffic.events, broker.addr
        self.record = {"partition": partition, "value": value}
        self.events.append({"op": "send", "producer": value, **self.record})
        self.client = wire.Connection(broker.port, host=broker.addr.split(":")[0])
        self.client.send(wire.produce(TOPIC, [b"%d" % value], [partition], timeout_ms, time_ms=int(time.time() * 1000)))

    def response(self) -> int:
        """Waits for the response, and returns its error code."""
        with self.client:
            [(_, error, offset)] = wire.produced(self.client.receive()[1])
        assert error in (0, *RETRIABLE), f"{self.addr} answered {self.record} with error {error}"
        if not error:
            self.events.append({"op": "ack", "offset": offset, **self.record})
        return int(error)

    def expect_failure(self) -> int:
        """For a record that only a deposed leader can have. The judge then rejects a log that keeps it."""
        error = self.response()
        assert error, f"{self.addr} acknowledged {self.record}, which it got while it was isolated"
        self.events.append({"op": "fail", **self.record})
        return error
