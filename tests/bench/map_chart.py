"""Draws the manual's chart from the map: the time without work against the length of a fault, beside its bound."""

import math

from bench.map_cells import DURATIONS, PHASES, STORES, Cell, Result

FAULTS = {"store-refused": "{} is unreachable", "link-held": "Only the leader loses {}"}
CELLS = [Cell(store, fault, "healthy", phase, seconds)
         for store in STORES for fault in FAULTS for phase in PHASES for seconds in DURATIONS]

WIDTH, HEIGHT = 720, 500
LEFT, TOP = 56, 104  # of the first panel
PANEL_WIDTH, PANEL_HEIGHT = 290, 130
COLUMN, ROW = 350, 196
TICK_S = 5
# The chart has its own background, because a page's theme can differ from the one that the browser reports.
STYLE = """
text { font: 13px sans-serif; fill: #57606a }
.title, .panel { font-weight: bold; fill: #1f2328 }
.title { font-size: 17px }
.panel { font-size: 14px }
.card { fill: #fff; stroke: #d0d7de }
.grid { stroke: #8c959f; stroke-opacity: 0.3 }
.bound { fill: #8c959f; fill-opacity: 0.4 }
.measured { fill: none; stroke: #0969da; stroke-width: 2.5; stroke-linejoin: round }
.dot { fill: #0969da }
@media (prefers-color-scheme: dark) {
  text { fill: #9da7b3 }
  .title, .panel { fill: #e6edf3 }
  .card { fill: #0d1117; stroke: #30363d }
  .measured { stroke: #58a6ff }
  .dot { fill: #58a6ff }
}
"""


def _text(x: float, y: float, words: str, attributes: str = "") -> str:
    return f'<text x="{x:g}" y="{y:g}"{attributes and " "}{attributes}>{words}</text>'


def _panel(results: dict[Cell, Result], store: str, fault: str, top_s: int) -> list[str]:
    """Each point is the worse of the two phases."""
    def x(seconds: float) -> float:
        return round(PANEL_WIDTH * seconds / DURATIONS[-1], 1)

    def y(seconds: float) -> float:
        return round(PANEL_HEIGHT * (1 - seconds / top_s), 1)

    measured, bounds = [], []
    for seconds in DURATIONS:
        cells = [Cell(store, fault, "healthy", phase, seconds) for phase in PHASES]
        measured.append((x(seconds), y(max(results[cell].gap for cell in cells))))
        bounds.append((x(seconds), y(max(cell.bound(PHASES[cell.phase]) for cell in cells))))
    area = [(bounds[0][0], y(0)), *bounds, (bounds[-1][0], y(0))]
    parts = [_text(0, -14, FAULTS[fault].format(STORES[store]), 'class="panel"')]
    for tick in range(0, top_s + 1, TICK_S):
        parts += [f'<path class="grid" d="M0 {y(tick)}H{PANEL_WIDTH}"/>',
                  _text(-8, y(tick) + 4, f"{tick} s", 'text-anchor="end"')]
    parts += [_text(x(tick), PANEL_HEIGHT + 20, f"{tick} s", 'text-anchor="middle"')
              for tick in range(TICK_S, DURATIONS[-1] + 1, TICK_S)]
    for shape, points in ('polygon class="bound"', area), ('polyline class="measured"', measured):
        parts.append(f'<{shape} points="{" ".join(f"{a},{b}" for a, b in points)}"/>')
    return parts + [f'<circle class="dot" cx="{a}" cy="{b}" r="2.8"/>' for a, b in measured]


def svg(results: dict[Cell, Result]) -> str:
    """`results` must have all of CELLS."""
    title = "Time without work, by the length of the fault"
    parts = [f"<title>{title}</title>", f"<style>{STYLE}</style>",
             f'<rect class="card" x="0.5" y="0.5" width="{WIDTH - 1}" height="{HEIGHT - 1}" rx="6"/>',
             _text(20, 32, title, 'class="title"'),
             '<path class="measured" d="M20 54h26"/><circle class="dot" cx="33" cy="54" r="2.8"/>',
             _text(54, 58, "measured, with gavel's defaults"),
             '<rect class="bound" x="280" y="47" width="26" height="14"/>',
             _text(314, 58, "the minimum that safety needs")]
    top_s = max(DURATIONS[-1], *(math.ceil(results[cell].gap) for cell in CELLS))
    for column, store in enumerate(STORES):
        left = LEFT + column * COLUMN
        for row, fault in enumerate(FAULTS):
            parts += [f'<g transform="translate({left} {TOP + row * ROW})">', *_panel(results, store, fault, top_s),
                      "</g>"]
        parts.append(_text(left + PANEL_WIDTH / 2, HEIGHT - 24, "length of the fault", 'text-anchor="middle"'))
    return (f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{HEIGHT}" '
            f'viewBox="0 0 {WIDTH} {HEIGHT}" role="img">\n' + "\n".join(parts) + "\n</svg>\n")
