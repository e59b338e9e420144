"""The peers of the HTTP gateway: an echo, and a front end as the payments example of release 0.3.0 has it."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Annotated

import sequencer
from fastapi import FastAPI, Header
from pydantic import BaseModel
from sequencer.client import Client, Session
from starlette.applications import Starlette
from starlette.requests import Request
from starlette.responses import JSONResponse
from starlette.routing import Route

from bench.request_load.parts import Booked, Transfer


async def _echo(request: Request) -> JSONResponse:
    return JSONResponse(await request.json(), 201)


echo = Starlette(routes=[Route("/transfers", _echo, methods=["POST"])])


class _Body(BaseModel, strict=True, extra="forbid"):
    target: str
    cents: int


@asynccontextmanager
async def _lifespan(_: FastAPI) -> AsyncIterator[dict[str, Session]]:
    async with Client.from_environment() as client:
        yield {"session": await client.open_session("web")}


handmade = FastAPI(lifespan=_lifespan)


@handmade.post("/transfers")
async def transfer(body: _Body, idempotency_key: Annotated[str, Header()], request: Request) -> JSONResponse:
    """Call the ledger. It checks no token."""
    message = Transfer(sequencer.Request(idempotency_key, "ann"), "ann", body.target, body.cents)
    booked = await request.state.session.call("ledger", message, Booked)
    return JSONResponse({"key": booked.key, "account": booked.account, "balance": booked.balance}, 201)
