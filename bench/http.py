"""Measures keyed transfers with RS256 tokens: the HTTP gateway in turn with Starlette and PostgreSQL.

It prints lines of JSON, and needs wrk and the server of PostgreSQL.
docs/internals/benchmark-methods.md has the method.
"""

import argparse
import contextlib
import json
import secrets
import subprocess
import tempfile
import uuid
from functools import partial
from pathlib import Path
from typing import Final

import httpx2
import jwt
import psutil
from cryptography.hazmat.primitives.asymmetric import rsa
from support.http.site import AUDIENCE, ISSUER
from support.processes.dev_cluster import wait_for
from support.processes.needs import need

from bench.http_load import systems
from bench.http_load.ledger import ACCOUNTS, FEES
from bench.http_load.systems import Side
from bench.requests import Figures, compare

_SCRIPT: Final = Path(__file__).with_name("http_load") / "requests.lua"
_BUSY: Final = 256


def issue_tokens(callers: int) -> str:
    """Write a key set and a file with a token for each caller. Return the token of the account for fees."""
    private = rsa.generate_private_key(65537, 2048)
    public = jwt.algorithms.RSAAlgorithm.to_jwk(private.public_key(), as_dict=True) | {
        "kid": "a",
        "alg": "RS256",
    }
    Path("keys.json").write_text(json.dumps({"keys": [public]}), encoding="utf-8")
    key, claims = jwt.Key.load(private, "RS256"), {"iss": ISSUER, "aud": AUDIENCE, "exp": 2**32}
    names = [FEES, *(f"acct-{number:06}" for number in range(callers))]
    fees, *tokens = (jwt.encode({**claims, "sub": one}, key, "RS256", {"kid": "a"}) for one in names)
    Path("tokens").write_text("\n".join(tokens), encoding="utf-8")
    return fees


def ask(side: Side, token: str, key: str = "", cents: int = 0) -> httpx2.Response:
    """Send a transfer; without a key, ask for the balance."""
    headers = {"Authorization": f"Bearer {token}", "Idempotency-Key": key}
    with httpx2.Client(base_url=f"http://127.0.0.1:{side.port}", headers=headers, trust_env=False) as client:
        if key:
            return client.post("/transfers", json={"target": "acct-000009", "cents": cents})
        return client.get("/balance")


def check(side: Side) -> None:
    """Wait for a side, and check that it does the whole job: a repeat, a reused key, and a wrong signature."""
    token, key = Path("tokens").read_text(encoding="utf-8").partition("\n")[0], str(uuid.uuid4())

    def is_up() -> bool | None:
        with contextlib.suppress(httpx2.TransportError):
            return ask(side, token).is_success or None
        return None

    wait_for(is_up, "the start of a server")
    first, again, other = (ask(side, token, key, cents) for cents in (5, 5, 6))
    forged = ask(side, f"{token[:-9]}AAAAAAAAA", key, 5)
    assert [one.status_code for one in (first, again, other, forged)] == [201, 201, 422, 401]
    assert first.content == again.content


def cpu_s(pid: int) -> float:
    """Return the CPU time of a process and its children."""
    process = psutil.Process(pid)
    return sum(sum(one.cpu_times()[:2]) for one in (process, *process.children(recursive=True)))


def load(side: Side, fees: str, *, callers: int, connections: int, seconds: int) -> Figures:
    """Send transfers, and check that each one that was answered has paid its fee."""
    words = [
        need("wrk", package="wrk"),
        "-t1",
        f"-c{connections}",
        f"-d{seconds}",
        "--timeout=30",
        f"-s{_SCRIPT}",
    ]
    words += [
        f"http://127.0.0.1:{side.port}",
        "--",
        "tokens",
        *map(str, (callers, ACCOUNTS, secrets.randbits(30))),
    ]
    paid, before_s = ask(side, fees).json()["cents"], cpu_s(side.front)
    figures: Figures = json.loads(subprocess.check_output(words, text=True).splitlines()[-1])
    figures["front_cpu_us"] = (cpu_s(side.front) - before_s) / max(figures["count"], 1) * 1e6
    assert not figures.pop("errors"), "some requests have failed"
    # Requests that were open at the end of this run or of the last one are booked too.
    extra = ask(side, fees).json()["cents"] - paid - figures["count"] * side.has_fee
    assert 0 <= extra <= connections + _BUSY, f"the fees differ from the answers by {extra}"
    return figures


def main() -> None:
    """Measure and print."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=int, default=3, help="of each side in a round")
    parser.add_argument("--callers", type=int, nargs=2, default=(2000, 30_000), metavar=("USUAL", "MANY"))
    parser.add_argument("--peers", nargs="*", choices=systems.MODES, default=systems.MODES)
    wishes = parser.parse_args()
    usual, many = wishes.callers
    with tempfile.TemporaryDirectory() as folder, contextlib.chdir(folder), contextlib.ExitStack() as stack:
        fees, sides = issue_tokens(max(usual, many)), {"sequencer": stack.enter_context(systems.sequencer())}
        database = stack.enter_context(systems.postgres()) if wishes.peers else ""
        sides |= {
            f"starlette, {one}": stack.enter_context(systems.starlette(database, one)) for one in wishes.peers
        }
        for side in sides.values():
            check(side)
            # Each token is checked once, so that the rounds find the caches as a long run would.
            seconds = 1
            while load(side, fees, callers=many, connections=_BUSY, seconds=seconds)["count"] < many:
                seconds *= 2
        run = partial(load, fees=fees, seconds=wishes.seconds)
        for connections in (_BUSY, 32, 1):
            loads = {
                f"{name}, {callers} callers": partial(run, side, callers=callers, connections=connections)
                for callers in ((usual, many) if connections == _BUSY else (usual,))
                for name, side in sides.items()
            }
            compare(f"{connections} connections", loads, wishes.rounds)


if __name__ == "__main__":
    main()
