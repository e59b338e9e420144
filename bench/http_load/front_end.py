"""Starlette before the procedures of schema.sql, as the peer of the HTTP gateway.

It has what makes the gateway fast: granian, msgspec, a cache of tokens and rare garbage collections; and also uvloop
and prepared statements. It has no limits, metrics or access log. Variables:

| name | meaning |
| --- | --- |
| `MODE` | `single`: a transaction for each request, without the fee; `hot`: with it; `batched`: one for all that wait |
| `DATABASE` | URL of the primary |
| `KEYS` | file with the issuer's key set |
"""

import asyncio
import contextlib
import gc
import hashlib
import os
import time
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any, Final, NamedTuple

import asyncpg
import jwt
import msgspec
from starlette.applications import Starlette
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route
from support.http.site import AUDIENCE, ISSUER

from bench.http_load.ledger import FEES

_MODE: Final = os.environ["MODE"]
_KEY: Final = jwt.PyJWKSet.from_json(Path(os.environ["KEYS"]).read_text(encoding="utf-8")).keys[0]
_POOL: Final = {"single": 16, "hot": 16, "batched": 2}[_MODE]
_BATCH_MAX: Final = 128
_STATEMENTS: Final = {
    "transfer": "SELECT transfer($1, $2, $3, $4, $5, $6)",
    "transfers": "SELECT transfers_as_set($1, $2, $3, $4, $5)",
    "balance": "SELECT cents FROM accounts WHERE id = $1",
}


class _Transfer(msgspec.Struct, forbid_unknown_fields=True):
    target: str
    cents: int


class _Caller(NamedTuple):
    name: str
    account: int
    expires_s: float


type _Row = tuple[str, int, int, int, int]
"""Key, source, target, cents and digest."""

_decode, _encode = msgspec.json.Decoder(_Transfer).decode, msgspec.json.Encoder().encode
_checked: dict[str, _Caller] = {}
_idle: asyncio.LifoQueue[dict[str, Any]] = asyncio.LifoQueue()
_waiting: asyncio.Queue[tuple[_Row, asyncio.Future[int]]] = asyncio.Queue()


def _caller_of(request: Request) -> _Caller:
    if (caller := _checked.get(header := request.headers["authorization"])) is None:
        claims = jwt.decode(header[7:], _KEY, ["RS256"], issuer=ISSUER, audience=AUDIENCE)
        account = -1 if claims["sub"] == FEES else int(claims["sub"][5:])
        caller = _checked[header] = _Caller(claims["sub"], account, claims["exp"])
    if time.time() >= caller.expires_s:
        raise jwt.ExpiredSignatureError
    return caller


async def _fetch(name: str, *arguments: object) -> Any:  # noqa: ANN401  # as the statement returns it
    """Run a statement. The pool of asyncpg is slower, because it resets a connection after each use."""
    statements = await _idle.get()
    try:
        while True:
            try:
                return await statements[name].fetchval(*arguments)
            except asyncpg.DeadlockDetectedError, asyncpg.UniqueViolationError:
                continue
    finally:
        _idle.put_nowait(statements)


async def _book_batches() -> None:
    while True:
        batch = [await _waiting.get()]
        batch += (_waiting.get_nowait() for _ in range(min(_waiting.qsize(), _BATCH_MAX - 1)))
        rows, futures = zip(*batch, strict=True)
        for future, balance in zip(futures, await _fetch("transfers", *zip(*rows, strict=True)), strict=True):
            if not future.done():
                future.set_result(balance)


async def _transfer(request: Request) -> Response:
    caller, key, body = _caller_of(request), request.headers["idempotency-key"], await request.body()
    given, digest = _decode(body), int.from_bytes(hashlib.sha256(body).digest()[:7])
    row = key, caller.account, int(given.target[5:]), given.cents, digest
    if _MODE == "batched":
        _waiting.put_nowait((row, future := asyncio.Future[int]()))
        balance = await future
    else:
        balance = await _fetch("transfer", *row, _MODE == "hot")
    if balance < 0:
        return Response(_encode({"key": key}), 402 if balance == -1 else 422, media_type="application/json")
    answer = {"key": key, "account": caller.name, "balance": balance}
    return Response(_encode(answer), 201, media_type="application/json")


async def _balance(request: Request) -> Response:
    cents = await _fetch("balance", _caller_of(request).account)
    return Response(_encode({"cents": cents}), media_type="application/json")


@contextlib.asynccontextmanager
async def _lifespan(_: Starlette) -> AsyncIterator[None]:
    for _number in range(_POOL):
        connection = await asyncpg.connect(os.environ["DATABASE"])
        _idle.put_nowait({name: await connection.prepare(text) for name, text in _STATEMENTS.items()})
    gc.freeze()
    gc.set_threshold(100_000)
    batching = asyncio.create_task(_book_batches())
    yield
    batching.cancel()


app = Starlette(
    routes=[Route("/transfers", _transfer, methods=["POST"]), Route("/balance", _balance)],
    exception_handlers={jwt.PyJWTError: lambda _request, _error: Response(status_code=401)},
    lifespan=_lifespan,
)
