"""The project of `shop.py`, an issuer of tokens, and real processes of its HTTP gateway."""

import contextlib
import json
import os
import shutil
import subprocess
import sys
import time
from pathlib import Path

import httpx2
import jwt
from cryptography.hazmat.primitives.asymmetric import ec
from sequencer.local import free_ports
from support.processes.dev_cluster import WAIT_S, running, wait_for

ISSUER, AUDIENCE = "https://id.example.com", "shop"
SERVICE = '[tool.sequencer.services.shop]\nentrypoints = ["shop:Shop"]\n'
ROUTES = """
[tool.sequencer.http.api.routes]
"POST /transfers" = { command = "Transfer", owner = "source", answers = { Booked = 201, Refused = 402 } }
"POST /touch" = { command = "Touch", everybody = true, repeats = "harmless" }
"GET /balance" = { query = "GetBalance", owner = "account", answers = { Balance = 200 } }
"GET /accounts/{account}" = { query = "GetBalance", role = "staff", answers = { Balance = 200 } }
"GET /events" = { events = ["Booked"], owner = "account" }
"""
GATEWAY = f"""
[tool.sequencer.http.api]
port = "${{PORT:-8000}}"
tokens = {{ issuer = "{ISSUER}", audience = "{AUDIENCE}", keys = "${{KEYS:-keys.json}}" }}
may_halt = ["shop"]
origins = ["https://app.example.com"]
integers = "${{INTEGERS:-number}}"
limits = {{ rate = "${{RATE:-100000}}", streams = 3, timeout_s = "${{TIMEOUT:-30}}", body_bytes = "${{BODY:-4096}}" }}
"""


class Issuer:
    """Signs tokens with one key."""

    def __init__(self, name: str = "first") -> None:
        self.name, self.key = name, ec.generate_private_key(ec.SECP256R1())

    @property
    def public(self):
        """Its entry in a key set."""
        return jwt.algorithms.ECAlgorithm.to_jwk(self.key.public_key(), as_dict=True) | {"kid": self.name}

    def token(self, caller: str, **changes: object) -> str:
        """Return a token. A claim that is None is left out."""
        claims = {"iss": ISSUER, "aud": AUDIENCE, "sub": caller, "exp": time.time() + 3600} | changes
        claims = {name: value for name, value in claims.items() if value is not None}
        return jwt.encode(claims, jwt.Key.load(self.key, "ES256"), "ES256", {"kid": self.name})


def write_shop(folder, issuer, tables=GATEWAY + ROUTES):
    """Write the project, and return its folder."""
    folder.mkdir(parents=True, exist_ok=True)
    shutil.copy(Path(__file__).with_name("shop.py"), folder)
    (folder / "keys.json").write_text(json.dumps({"keys": [issuer.public]}))
    (folder / "pyproject.toml").write_text(SERVICE + tables)
    return folder


class Gateway:
    """One process of `sequencer http`, with a client. `variables` are those of `GATEWAY`."""

    def __init__(self, site, *options, **variables):
        self._site, self._options = site, options
        free_port, self.metrics_port = free_ports(2)
        self.port = variables.get("PORT", free_port)
        self._variables = {name: str(value) for name, value in {**variables, "PORT": self.port}.items()}
        self.url, self.log = f"http://127.0.0.1:{self.port}", site.folder / f"gateway-{self.port}.log"
        self.access_log = self.log.with_suffix(".jsonl")
        self.client = httpx2.Client(base_url=self.url, trust_env=False, timeout=WAIT_S)
        self.start()

    def start(self):
        """Start the process, without waiting for it."""
        words = ["http", f"--dir={self._site.cluster.directory}", f"--metrics=127.0.0.1:{self.metrics_port}"]
        with self.log.open("ab") as log, self.access_log.open("ab") as access_log:
            self.process = subprocess.Popen(
                [sys.executable, "-m", "sequencer.cli", *words, *self._options],
                cwd=self._variables.get("FOLDER", self._site.folder),
                env=os.environ | self._variables,
                stdout=access_log,
                stderr=log,
            )

    def probe(self, path="/readyz"):
        """Return the answer of the port for metrics; None while it is closed."""
        assert self.process.poll() is None, self.log.read_text()
        with contextlib.suppress(httpx2.TransportError):
            return self.client.get(f"http://127.0.0.1:{self.metrics_port}{path}")

    def ready(self):
        """Wait until it serves, and return it."""
        wait_for(lambda: getattr(self.probe(), "is_success", None) or None, "a ready gateway")
        return self

    def kill(self):
        """End the process at once."""
        self.process.kill()
        self.process.wait()

    def headers(self, caller, key=None, **claims):
        """Return the headers of a request."""
        found = {"Authorization": f"Bearer {self._site.issuer.token(caller, **claims)}"}
        return found | ({} if key is None else {"Idempotency-Key": key})

    def pay(self, caller, key, cents=1, **more):
        """Send one transfer."""
        body = {"target": "till", "cents": cents} | more
        return self.client.post("/transfers", json=body, headers=self.headers(caller, key))

    def balance(self, caller):
        """Return the cents of a caller."""
        return self.client.get("/balance", headers=self.headers(caller)).json()["cents"]

    @contextlib.contextmanager
    def events(self, caller, after=None, **claims):
        """Open a stream, and provide its blocks as dicts. The first is the position at which it begins."""
        headers = self.headers(caller, **claims) | ({} if after is None else {"Last-Event-ID": str(after)})
        with self.client.stream("GET", "/events", headers=headers) as answer:
            yield _blocks(answer.raise_for_status().iter_lines())


def _blocks(lines):
    block = {}
    for line in lines:
        name, _, value = line.partition(": ")
        if line:
            block[name] = json.loads(value) if name == "data" else value
        elif "id" in block:
            yield block
            block = {}


class Site(contextlib.ExitStack):
    """A cluster with the service, and gateways on request."""

    def __init__(self, folder, *options):
        super().__init__()
        self.issuer = Issuer()
        self.folder = write_shop(folder, self.issuer, tables="")
        with contextlib.chdir(folder):
            self.cluster = self.enter_context(running(folder / ".sequencer", *options))
        try:
            self.cluster.event("serving")
        except BaseException:
            self.close()
            raise
        # `sequencer dev` has read its list, and so starts no gateway of its own.
        (folder / "pyproject.toml").write_text(SERVICE + GATEWAY + ROUTES)

    def gateway(self, *options, **variables):
        """Start a process, which ends with the site."""
        gateway = Gateway(self, *options, **variables)
        self.callback(gateway.client.close)
        self.callback(gateway.kill)
        return gateway
