"""Converts the decimals of FIX to whole ticks and lots, and back. A tick is 0.01.

The arithmetic of `Decimal` rounds to 28 digits, and a client may send more. So exact comparisons check the results.
"""

from decimal import Decimal
from typing import Final

from exchange.fix.messages import UNFIT
from exchange.messages import PRICE_MAX, QUANTITY_MAX

TICK_DECIMALS: Final = 2
AVERAGE_DECIMALS: Final = 8
_TICK: Final = Decimal(f"1e-{TICK_DECIMALS}")
_PRICE_MAX: Final = PRICE_MAX * _TICK


def lots_of(quantity: Decimal) -> int:
    """Return a quantity in lots; `UNFIT` if it is fractional or out of range."""
    return int(quantity) if 0 <= quantity <= QUANTITY_MAX and quantity == int(quantity) else UNFIT


def ticks_of(price: Decimal) -> int:
    """Return a price in ticks; `UNFIT` if it lies between two ticks, or is out of range."""
    if not 0 <= price <= _PRICE_MAX:
        return UNFIT
    ticks = round(price / _TICK)
    return ticks if price_of(ticks) == price else UNFIT


def price_of(ticks: int) -> Decimal:
    """Return the price of a number of ticks."""
    return ticks * _TICK


def average_price(value: int, lots: int) -> Decimal:
    """Return the average price of trades from their money in ticks, rounded to `AVERAGE_DECIMALS`; 0 for no trades."""
    if not lots or not value % lots:
        return price_of(lots and value // lots)
    scaled = value * 10 ** (AVERAGE_DECIMALS - TICK_DECIMALS)
    return Decimal((2 * scaled + lots) // (2 * lots)).scaleb(-AVERAGE_DECIMALS).normalize()
