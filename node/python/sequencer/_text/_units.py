"""Formats numbers, sizes and durations for people."""

NOT_FINITE = {"nan": "NaN", "inf": "Infinity", "-inf": "-Infinity"}
"""How JSON output writes the floats that JSON lacks."""


def size_text(number: float) -> str:
    """Format a size in bytes with three or four digits."""
    value = float(number)
    for unit in ("B", "KiB", "MiB", "GiB"):
        if abs(value) < 1024:
            return f"{value:.0f} {unit}" if unit == "B" else f"{value:.1f} {unit}"
        value /= 1024
    return f"{value:.1f} TiB"


def span_text(seconds: float) -> str:
    """Format a duration roughly, in the largest unit of which it has at least two."""
    for name, unit_s in (("days", 86_400), ("h", 3600), ("min", 60), ("s", 1)):
        if seconds >= 2 * unit_s:
            return f"{seconds / unit_s:.0f} {name}"
    return f"{seconds * 1e3:.0f} ms" if seconds >= 0.01 else f"{seconds * 1e3:.1f} ms"


def duration_text(seconds: float) -> str:
    """Format a measured duration with up to three digits; roughly from five minutes on."""
    for name, unit_s, limit in (("us", 1e-6, 999.5), ("ms", 1e-3, 999.5), ("s", 1, 300)):
        if seconds / unit_s < limit:
            return f"{seconds / unit_s:.3g} {name}"
    return span_text(seconds)
