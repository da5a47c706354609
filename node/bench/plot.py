"""Draws latency against load for commit.py, as an SVG with logarithmic axes and one panel for each percentile."""

import math
from dataclasses import dataclass
from html import escape

# Each subject's points: records a second, and milliseconds.
Curves = dict[str, list[tuple[float, float]]]

# The grey and the colours are legible on white and on black, so the picture needs no background.
GREY, COLOURS = "#7d8590", ("#2f81f7", "#2da44e", "#d9730d", "#a371f7", "#db61a2")
# Dashes tell the curves apart without colour.
DASHES = ("none", "2 4", "8 4", "8 4 2 4", "14 4")
PANEL_WIDTH, HEIGHT = 400, 350
LEFT, RIGHT, TOP, BOTTOM = 56, 380, 60, 300


@dataclass(frozen=True)
class Axis:
    """Maps the powers of ten from `low` to `high` onto the pixels from `start` to `end`."""

    low: int
    high: int
    start: int
    end: int

    def pixel(self, value: float) -> int:
        return round(self.start + (self.end - self.start) * (math.log10(value) - self.low) / (self.high - self.low))

    def ticks(self) -> list[tuple[int, str]]:
        values = [10.0**power for power in range(self.low, self.high + 1)]
        return [(self.pixel(value), short(value)) for value in values]


def short(value: float) -> str:
    return f"{value / 1e6:g}M" if value >= 1e6 else f"{value / 1e3:g}k" if value >= 1e3 else f"{value:g}"


def axis(values: list[float], start: int, end: int) -> Axis:
    low = math.floor(math.log10(min(values)))
    return Axis(low, max(low + 1, math.ceil(math.log10(max(values)))), start, end)


def text(x: int, y: int, content: str, anchor: str = "middle") -> str:
    return f'<text x="{x}" y="{y}" text-anchor="{anchor}">{escape(content)}</text>'


def line(points: list[tuple[int, int]], nth: int) -> str:
    colour, dashes = COLOURS[nth % len(COLOURS)], DASHES[nth % len(DASHES)]
    pairs = " ".join(f"{x},{y}" for x, y in points)
    return f'<polyline points="{pairs}" fill="none" stroke="{colour}" stroke-width="2" stroke-dasharray="{dashes}"/>'


def panel(title: str, curves: Curves, across: Axis, up: Axis) -> list[str]:
    grid = [f"M{x} {TOP}V{BOTTOM}" for x, _ in across.ticks()] + [f"M{LEFT} {y}H{RIGHT}" for y, _ in up.ticks()]
    middle = (LEFT + RIGHT) // 2
    parts = [f'<path d="{"".join(grid)}" stroke="{GREY}" opacity=".35"/>']
    parts += [text(middle, TOP - 10, title), text(middle, BOTTOM + 40, "records a second")]
    parts += [text(x, BOTTOM + 18, label) for x, label in across.ticks()]
    parts += [text(LEFT - 8, y + 4, label, "end") for y, label in up.ticks()]
    for nth, curve in enumerate(curves.values()):
        points = [(across.pixel(rate), up.pixel(latency)) for rate, latency in curve]
        parts.append(line(points, nth))
        parts += [f'<circle cx="{x}" cy="{y}" r="3" fill="{COLOURS[nth % len(COLOURS)]}"/>' for x, y in points]
    return parts


def draw(panels: dict[str, Curves]) -> str:
    """The panels share their axes and their subjects. There must be at least one point."""
    points = [point for curves in panels.values() for curve in curves.values() for point in curve]
    across, up = axis([x for x, _ in points], LEFT, RIGHT), axis([y for _, y in points], BOTTOM, TOP)
    width = PANEL_WIDTH * len(panels)
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{HEIGHT}" viewBox="0 0 {width} {HEIGHT}" '
        f'font-family="sans-serif" font-size="14" fill="{GREY}">',
        "<title>Latency against load</title>",
    ]
    x = LEFT
    for nth, name in enumerate(next(iter(panels.values()))):
        parts += [line([(x, 16), (x + 32, 16)], nth), text(x + 40, 21, name, "start")]
        x += 70 + 8 * len(name)
    for nth, (title, curves) in enumerate(panels.items()):
        parts += [f'<g transform="translate({nth * PANEL_WIDTH})">', *panel(title, curves, across, up), "</g>"]
    return "\n".join([*parts, "</svg>\n"])
