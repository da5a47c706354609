"""What clients saw of one partition, and its judge. A record is (offset, number); numbers are sent from 0 on."""
import copy
from dataclasses import dataclass, field


@dataclass
class History:
    sent: int = 0
    acked: list = field(default_factory=list)
    # What the group read: a list for each time that a member was given the partition.
    turns: list = field(default_factory=list)
    # What a reader finds in the end.
    log: list = field(default_factory=list)


def broken(history):
    """The names of the promises that it breaks."""
    log, numbers = set(history.log), [number for _, number in history.log]
    read = {record for turn in history.turns for record in turn}
    kept = {
        "lost": set(history.acked) <= log,
        "duplicate": len(set(numbers)) == len(numbers),
        "order": numbers == sorted(numbers),
        "invented": all(0 <= number < history.sent for number in numbers),
        "gap": [offset for offset, _ in history.log] == list(range(len(numbers))),
        "dirty read": read <= log,
        "unread": log <= read,
        "jump": all(b[0] == a[0] + 1 for turn in history.turns for a, b in zip(turn, turn[1:])),
    }
    return [name for name, holds in kept.items() if not holds]


def swap(history):
    history.log[:2] = [(0, 1), (1, 0)]


def skip(history):
    history.turns = [[record for record in turn if record[0] > 0] for turn in history.turns]


DOCTORS = {
    "lost": lambda it: it.log.pop(),
    "duplicate": lambda it: it.log.append((len(it.log), it.log[-1][1])),
    "order": swap,
    "invented": lambda it: it.log.append((len(it.log), it.sent)),
    "gap": lambda it: it.log.pop(1),
    "dirty read": lambda it: it.turns.append([(0, 1)]),
    "unread": skip,
    "jump": lambda it: it.turns.append([it.log[1], it.log[0]]),
}


def reject_doctored(history):
    """Break each promise in a copy of a good history. Returns how many there are."""
    for name, doctor in DOCTORS.items():
        doctored = copy.deepcopy(history)
        doctor(doctored)
        assert name in broken(doctored), f"the judge does not see: {name}"
    return len(DOCTORS)
