"""Stands in for a card provider that is slow, and sometimes hangs. It forgets everything when it ends.

| card | the provider |
| --- | --- |
| `tok_poor` | declines |
| `tok_hangs` | charges the card, and never answers |
| `tok_lost` | never sees the request |
| `tok_closed` | charges the card, and refuses its refund |
| any other | charges the card |
"""

import asyncio

from fastapi import FastAPI
from pydantic import BaseModel

DELAY_S, HANG_S = 0.5, 15.0

app = FastAPI(title="Provider")
objections: dict[str, str] = {}
"""The first result for each key."""
cards: dict[str, str] = {}


class Charge(BaseModel):
    """Body of a charge."""

    card: str
    cents: int


class Refund(BaseModel):
    """Body of a refund."""

    charge: str


@app.put("/charges/{key}")
async def charge(key: str, body: Charge) -> dict[str, str]:
    """Charge a card, once for each key."""
    await asyncio.sleep(HANG_S if body.card == "tok_lost" else DELAY_S)
    cards[key] = body.card
    objection = objections.setdefault(key, "card declined" * (body.card == "tok_poor"))
    await asyncio.sleep(HANG_S * (body.card == "tok_hangs"))
    return {"objection": objection}


@app.put("/refunds/{key}")
async def refund(key: str, body: Refund) -> dict[str, str]:
    """Pay a charge back, once for each key."""
    await asyncio.sleep(DELAY_S)
    return {"objection": objections.setdefault(key, "card closed" * (cards.get(body.charge) == "tok_closed"))}


@app.put("/lookups/{key}")
async def look_up(key: str) -> dict[str, str]:
    """Return the result for a key. Without one, cancel the key, so that a delayed request cannot run later."""
    return {"objection": objections.setdefault(key, "cancelled")}
