"""Draws FluxKV's throughput, divided by that of a peer, as an SVG file with one panel of bars for each peer."""
import html
import math

# The ratios of each panel, by its title and the load.
Panels = dict[str, dict[str, float]]

PANEL_WIDTH, LABEL_WIDTH, ROW_HEIGHT, TOP = 400, 205, 18, 62
PIXELS_FOR_DOUBLE = 26
EVEN = LABEL_WIDTH + 2 * PIXELS_FOR_DOUBLE  # where the ratio is 1


def text(x: float, y: float, words: str, more: str = "") -> str:
    return f'<text x="{x:.0f}" y="{y:.0f}" {more}>{html.escape(words)}</text>'


def bar(left: int, top: int, load: str, ratio: float) -> list[str]:
    """The scale is logarithmic, so that half and double have the same length."""
    length = max(-2.0, min(math.log2(ratio), 4.0)) * PIXELS_FOR_DOUBLE
    colour = "#1a7f64" if ratio >= 1 else "#c2591b"
    return [text(left + LABEL_WIDTH, top + 13, load, 'text-anchor="end"'),
            f'<rect x="{left + EVEN + min(length, 0):.1f}" y="{top + 2}" width="{abs(length):.1f}" height="14" '
            f'fill="{colour}"/>',
            text(left + EVEN + max(length, 0) + 5, top + 13, f"{ratio:.2f}" if ratio < 10 else f"{ratio:.0f}")]


def draw(caption: str, panels: Panels) -> str:
    width = PANEL_WIDTH * len(panels)
    bottom = TOP + ROW_HEIGHT * max(map(len, panels.values()))
    parts = [f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{bottom + 12}" '
             'font-family="sans-serif" font-size="12" fill="#222">',
             '<rect width="100%" height="100%" fill="#fff"/>',
             text(width / 2, 20, caption, 'text-anchor="middle"')]
    for number, (title, ratios) in enumerate(panels.items()):
        left = number * PANEL_WIDTH
        parts.append(text(left + PANEL_WIDTH / 2, TOP - 12, title, 'text-anchor="middle" font-weight="bold"'))
        for row, (load, ratio) in enumerate(ratios.items()):
            parts += bar(left, TOP + row * ROW_HEIGHT, load, ratio)
        parts.append(f'<path d="M{left + EVEN} {TOP}V{bottom}" stroke="#222"/>')
    return "\n".join([*parts, "</svg>", ""])
