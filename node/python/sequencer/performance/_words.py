"""Formats the figures in verdicts."""

from sequencer._text._units import size_text


def share_text(share: float) -> str:
    """Format a part of a whole in percent."""
    return f"{min(1.0, share) * 100:.0f} %"


def growth_text(bytes_per_s: float) -> str:
    """Format a growth in bytes per hour."""
    return f"{size_text(bytes_per_s * 3600)} per hour"


def number_text(number: float) -> str:
    """Format a rate or a ratio, with a decimal only below ten."""
    return f"{number:.1f}" if number < 9.95 else f"{number:,.0f}"
