"""The HTTP front end. Its workers share nothing about payments: the service `accounts` recognizes repeats.

It authenticates nobody. Before real use, check that the caller owns the account, and add the caller to each key.
"""

import asyncio
import hashlib
import logging
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Annotated
from uuid import uuid4

import holders
from fastapi import FastAPI, Header, HTTPException, Path, Request
from fastapi.exceptions import RequestValidationError
from fastapi.responses import JSONResponse
from messages import ACCOUNT_PATTERN, CENTS_MAX, Balance, GetBalance, Outcome, Pay
from pydantic import BaseModel, Field
from sequencer.client import Client, Session
from sequencer.errors import SequencerError

TIMEOUT_S = 10.0
RETRY = {"Retry-After": "1"}

AccountInPath = Annotated[str, Path(pattern=ACCOUNT_PATTERN)]


class PaymentBody(BaseModel, strict=True, extra="forbid"):
    """Amounts are whole cents, never floats."""

    payer: str = Field(pattern=ACCOUNT_PATTERN)
    payee: str = Field(pattern=ACCOUNT_PATTERN)
    cents: int = Field(gt=0, le=CENTS_MAX)


class HolderBody(BaseModel, extra="forbid"):
    """Personal data, which never enters a message."""

    name: str = Field(max_length=200)
    email: str = Field(max_length=200)


class Cluster:
    """The connection of one worker. All its requests share one session."""

    def __init__(self, client: Client) -> None:
        self.client = client
        self._session: Session | None = None
        self._opening = asyncio.Lock()

    async def session(self) -> Session:
        """Return the session, or a new one if it has ended, for example after a long pause."""
        async with self._opening:
            if self._session is None or self._session.end is not None:
                # Workers with the same name would fence each other.
                self._session = await self.client.open_session(f"web-{uuid4().hex}")
            return self._session


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[dict[str, Cluster]]:
    """Give each worker its own client."""
    async with Client.from_environment() as client:
        yield {"cluster": Cluster(client)}


app = FastAPI(title="Payments", lifespan=lifespan)


@app.post("/payments", status_code=201)
async def pay(
    body: PaymentBody, idempotency_key: Annotated[str, Header(min_length=1, max_length=255)], request: Request
) -> JSONResponse:
    """Make a payment. For a day, a repeat with the same Idempotency-Key gets the same answer, and pays nothing.

    Never use a key for a second payment: receivers would take its announcement for a repeat.
    """
    cluster: Cluster = request.state.cluster
    # The caller chooses the key, so its text stays out of the log.
    message = Pay(hashlib.sha256(idempotency_key.encode()).hexdigest(), body.payer, body.payee, body.cents)
    async with asyncio.timeout(TIMEOUT_S):
        session = await cluster.session()
        outcome = await session.call("accounts", message, Outcome, through=["risk"])
    match outcome.status:
        case "authorized":
            return JSONResponse({"id": outcome.id, "status": outcome.status}, 201)
        case "declined":
            return JSONResponse({"id": outcome.id, "status": outcome.status, "reason": outcome.reason}, 402)
        case "in_progress":
            raise HTTPException(
                409, "The first request with this Idempotency-Key is in progress. Repeat it.", RETRY
            )
        case "key_reused":
            raise HTTPException(422, "This Idempotency-Key was used with another body.")


@app.get("/accounts/{account}")
async def get_account(account: AccountInPath, request: Request) -> dict[str, object]:
    """Return the balance, which includes every payment that was answered, and the holder."""
    cents = await _balance(account, request)
    return {"cents": cents, "holder": await asyncio.to_thread(holders.read, account)}


@app.put("/accounts/{account}/holder", status_code=204)
async def put_holder(account: AccountInPath, body: HolderBody, request: Request) -> None:
    """Store the personal data of an account."""
    await _balance(account, request)
    await asyncio.to_thread(holders.save, account, body.name, body.email)


@app.delete("/accounts/{account}/holder", status_code=204)
async def delete_holder(account: AccountInPath) -> None:
    """Erase the personal data of an account."""
    await asyncio.to_thread(holders.erase, account)


@app.exception_handler(RequestValidationError)
async def invalid(request: Request, error: RequestValidationError) -> JSONResponse:
    """Name the wrong fields. FastAPI's own answer repeats their values, and fails for one such as NaN."""
    return JSONResponse({"detail": [{"loc": one["loc"], "msg": one["msg"]} for one in error.errors()]}, 422)


@app.exception_handler(SequencerError)
@app.exception_handler(TimeoutError)
async def no_answer(request: Request, error: Exception) -> JSONResponse:
    """Without an answer, a payment may still happen. So never report it as failed."""
    logging.getLogger(__name__).warning("no answer for %s: %r", request.url.path, error)
    return JSONResponse(
        {"detail": "The result is unknown. Repeat the request, with the same key."}, 503, RETRY
    )


async def _balance(account: str, request: Request) -> int:
    cluster: Cluster = request.state.cluster
    answer = await cluster.client.query("accounts", GetBalance(account), Balance, timeout_s=TIMEOUT_S)
    if answer.value.cents is None:
        raise HTTPException(404, "There is no such account.")
    return answer.value.cents
