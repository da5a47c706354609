"""Collects the values of several runs, and prints them as a Markdown table."""

import statistics
from collections import defaultdict
from collections.abc import Sequence

# Each run's value, by row and column.
Table = dict[tuple[str, ...], dict[str, list[float]]]


def figure(value: float) -> str:
    return f"{value:.0f}" if value >= 10 else f"{value:.2f}"


def new_table() -> Table:
    return defaultdict(lambda: defaultdict(list))


def rotated[Item](items: Sequence[Item], number: int) -> list[Item]:
    """Changes the order for each run, so that a host that speeds up or slows down favours no item."""
    first = number % len(items)
    return [*items[first:], *items[:first]]


def median_and_range(values: list[float]) -> str:
    return f"{figure(statistics.median(values))} ({figure(min(values))} to {figure(max(values))})" if values else ""


def ratio(first: list[float], second: list[float]) -> str:
    divisor = statistics.median(second or [0])
    return f"{statistics.median(first) / divisor:.2f}" if divisor else ""


def print_table(headings: list[str], table: Table, ratios: dict[str, tuple[str, str]]) -> None:
    """Prints medians with their ranges, and then the ratios of the medians of two columns."""
    columns = list(next(iter(table.values())))
    print("\n|", " | ".join([*headings, *columns, *ratios]), "|")
    print("|---" * (len(headings) + len(columns) + len(ratios)) + "|")
    for row, values in table.items():
        cells = [median_and_range(values[it]) for it in columns]
        cells += [ratio(values[first], values[second]) for first, second in ratios.values()]
        print("|", " | ".join([*row, *cells]), "|", flush=True)
