"""Compares what the writers were told, and what the readers saw, with the log."""
from collections import Counter
from enum import Enum
from typing import NamedTuple


class Place(NamedTuple):
    partition: int
    offset: int


class Unacknowledged(Enum):
    NOT_WRITTEN = "not written"
    IN_DOUBT = "in doubt"
    NO_ANSWER = "without an answer"


Outcome = Place | Unacknowledged
# The value at each place.
Log = dict[Place, int]


def writers_faults(told: dict[int, Outcome], log: Log) -> list[str]:
    copies = Counter(log.values())
    return [
        *(f"{it} is in the log {count} times" for it, count in copies.items() if count > 1),
        *(f"{it} was never sent" for it in copies if it not in told),
        *(f"{it} is not at {at}" for it, at in told.items() if isinstance(at, Place) and log.get(at) != it),
        *(f"{it} was reported as not written" for it in copies if told.get(it) == Unacknowledged.NOT_WRITTEN),
    ]


def readers_faults(seen: set[tuple[Place, int]], log: Log) -> list[str]:
    return [
        *(f"it has missed {it}" for it in log.items() - seen),
        *(f"it has read {it}, which is not in the log" for it in seen - log.items()),
    ]


def check_the_checks(told: dict[int, Outcome], log: Log) -> None:
    """Each kind of damage to a good history must be found."""
    value, place = next((value, it) for value, it in told.items() if isinstance(it, Place))
    without, spare = {at: it for at, it in log.items() if at != place}, Place(0, -1)
    assert writers_faults(told, without) and writers_faults(told, without | {spare: value})
    assert writers_faults(told, log | {spare: value}) and writers_faults(told, log | {spare: -1})
    assert writers_faults(told | {value: Unacknowledged.NOT_WRITTEN}, log)
    assert readers_faults(set(without.items()), log) and readers_faults(set(log.items()), without)
