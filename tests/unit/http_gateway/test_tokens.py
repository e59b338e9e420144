"""Tokens and key sets in the shapes of identity providers, signed with real keys; and the cache of tokens."""

import asyncio
import json
import threading
import time
import tracemalloc
from http.server import BaseHTTPRequestHandler, HTTPServer

import jwt
import pytest
from cryptography.hazmat.primitives.asymmetric import rsa
from sequencer.http_gateway import tokens as module
from sequencer.http_gateway.refusals import Refusal
from sequencer.http_gateway.settings import TokenSettings
from sequencer.http_gateway.tokens import Caller, Tokens
from support.expected import expect_error
from support.http.site import AUDIENCE, ISSUER, Issuer

KEY, OTHER = rsa.generate_private_key(65537, 2048), Issuer("other")
BARE = {
    name: value
    for name, value in jwt.algorithms.RSAAlgorithm.to_jwk(KEY.public_key(), as_dict=True).items()
    if name != "key_ops"
}
PUBLIC = BARE | {"kid": "one", "use": "sig", "alg": "RS256"}
UUID = "5f0c2e1a-7b1d-4c58-9a55-0e6f3d2b8c41"


def signed(algorithm="RS256", header=None, **claims):
    claims = {"iss": ISSUER, "aud": AUDIENCE, "sub": "ann", "exp": int(time.time()) + 86_400} | claims
    claims = {name: value for name, value in claims.items() if value is not None}
    return jwt.encode(
        claims, jwt.Key.load(KEY, algorithm), algorithm, {"kid": "one"} if header is None else header
    )


@pytest.fixture
def file(tmp_path):
    return tmp_path / "keys.json"


@pytest.fixture
def check(file):
    def check(token, keys=(PUBLIC,), **settings):
        file.write_text(json.dumps({"keys": keys}))
        tokens = Tokens(TokenSettings(ISSUER, AUDIENCE, str(file), **settings), trusts_names=False)
        name, roles, _, accounts = asyncio.run(tokens.caller_of(token))
        return name, roles, accounts

    return check


@pytest.mark.parametrize(
    ("claims", "settings", "caller"),
    [
        pytest.param(
            {"aud": [AUDIENCE, "account"], "sub": UUID, "realm_access": {"roles": ["staff"]}},
            {"roles": "realm_access.roles"},
            (UUID, ("staff",), (UUID,)),
            id="Keycloak",
        ),
        pytest.param(
            {"aud": "account", "azp": AUDIENCE, "resource_access": {"shop.web": {"roles": ["staff"]}}},
            {"audience_claim": "azp", "roles": "resource_access.shop.web.roles"},
            ("ann", ("staff",), ("ann",)),
            id="Keycloak without a mapper for the audience",
        ),
        pytest.param(
            {
                "sub": "auth0|64f1",
                "https://example.com/roles": ["a"],
                "https://example.com/app": {"owns": [7, "b"]},
            },
            {"roles": "https://example.com/roles", "accounts": "https://example.com/app.owns"},
            ("auth0|64f1", ("a",), ("7", "b")),
            id="Auth0",
        ),
        pytest.param(
            {"sub": "differs-by-application", "oid": UUID, "scp": "read pay", "nbf": int(time.time()) + 20},
            {"caller": "oid", "roles": "scp"},
            (UUID, ("read", "pay"), (UUID,)),
            id="Entra ID",
        ),
        pytest.param(
            {"aud": None, "client_id": AUDIENCE, "cognito:groups": ["staff"], "custom:account": "a b"},
            {"roles": "cognito:groups", "accounts": "custom:account"},
            ("ann", ("staff",), ("a b",)),
            id="Cognito",
        ),
        pytest.param({"sub": 1001, "jti": 5}, {}, ("1001", (), ("1001",)), id="a number"),
        pytest.param({}, {"accounts": "owns"}, ("ann", (), ()), id="no account"),
        pytest.param(
            {"owns": [True, 1.5, "", None, ["b"], "a\0"]},
            {"accounts": "owns"},
            ("ann", (), ()),
            id="odd accounts",
        ),
    ],
)
def test_the_claims_of_a_provider_name_the_caller(check, claims, settings, caller):
    assert check(signed(**claims), **settings) == caller


@pytest.mark.parametrize(
    ("algorithm", "header", "keys"),
    [
        pytest.param(
            "RS256", None, [PUBLIC | {"use": "enc", "alg": "RSA-OAEP"}, PUBLIC], id="beside an encrypting key"
        ),
        pytest.param("PS256", None, [BARE | {"kid": "one", "x5t": "a", "x5c": ["b"]}], id="key without alg"),
        pytest.param("RS256", {}, [OTHER.public, PUBLIC], id="token without kid"),
        pytest.param("RS256", None, [PUBLIC | {"alg": "PS256"}, PUBLIC], id="one kid twice"),
        pytest.param("RS256", {"kid": "one", "typ": "at+jwt"}, [{"kty": "new"}, BARE], id="key without kid"),
    ],
)
def test_each_fitting_key_is_tried(check, algorithm, header, keys):
    assert check(signed(algorithm, header), keys)[0] == "ann"


@pytest.mark.parametrize(
    ("token", "settings"),
    [
        pytest.param(signed(aud="other", client_id=AUDIENCE), {}, id="client_id beside another audience"),
        pytest.param(signed(aud=None, client_id="other"), {}, id="other client"),
        pytest.param(signed(aud=None), {}, id="no audience"),
        pytest.param(signed(aud=f"{AUDIENCE} other"), {}, id="audience as a part"),
        pytest.param(signed(), {"audience_claim": "azp"}, id="audience in another claim"),
        pytest.param(signed(iss=f"{ISSUER}/"), {}, id="issuer"),
        pytest.param(signed(exp=None), {}, id="no expiry"),
        pytest.param(signed(exp=int(time.time()) - 1), {}, id="expired"),
        pytest.param(signed(), {"caller": "oid"}, id="no caller"),
        pytest.param(signed(sub=True), {}, id="true as caller"),
        pytest.param(signed(sub=["ann"]), {}, id="list as caller"),
        pytest.param(signed("PS256"), {}, id="another algorithm than the key's"),
        pytest.param(signed(header={"kid": "two"}), {}, id="another kid"),
        pytest.param(Issuer("one").token("ann"), {}, id="another key"),
    ],
)
def test_any_other_token_is_refused(check, token, settings):
    with expect_error(Refusal) as caught:
        check(token, **settings)
    assert caught.value.code == "unauthorized"


def test_a_key_set_with_a_secret_admits_nobody(check):
    private = jwt.algorithms.RSAAlgorithm.to_jwk(KEY, as_dict=True) | {"kid": "one"}
    with pytest.raises(Refusal):
        check(signed(), [private, {"kty": "oct", "k": "c2VjcmV0" * 8}])


def test_keys_are_fetched_with_a_user_agent_and_may_have_a_byte_order_mark():
    agents = []

    class Keys(BaseHTTPRequestHandler):
        def do_GET(self):
            agents.append(self.headers["User-Agent"])
            self.send_response_only(200)
            self.end_headers()
            self.wfile.write(json.dumps({"keys": [PUBLIC]}).encode("utf-8-sig"))

    with HTTPServer(("127.0.0.1", 0), Keys) as server:
        threading.Thread(target=server.handle_request, daemon=True).start()
        settings = TokenSettings(ISSUER, AUDIENCE, f"http://127.0.0.1:{server.server_port}/keys")
        assert asyncio.run(Tokens(settings, trusts_names=False).caller_of(signed())).name == "ann"
    assert [one.partition("/")[0] for one in agents] == ["sequencer"]


def test_the_cache_outlasts_a_new_key_but_no_withdrawn_one(file, monkeypatch):
    monkeypatch.setattr(module, "_SOONEST_S", 0)
    tokens, token = Tokens(TokenSettings(ISSUER, AUDIENCE, str(file)), trusts_names=False), signed()

    async def rotate():
        file.write_text(json.dumps({"keys": [PUBLIC]}))
        assert tokens.cached(token) is None
        caller = await tokens.caller_of(token)
        file.write_text(json.dumps({"keys": [OTHER.public, PUBLIC]}))
        await tokens.caller_of(OTHER.token("bob"))
        assert tokens.cached(token) is caller
        file.write_text(json.dumps({"keys": [(third := Issuer("third")).public]}))
        await tokens.caller_of(third.token("bob"))
        assert tokens.cached(token) is None

    asyncio.run(rotate())


def test_the_cache_holds_many_callers_in_bounded_memory_and_evicts_by_expiry():
    tokens, now_s, count = Tokens(None, trusts_names=False), time.time(), 80_000

    def keep(number, expires_s, now_s):
        name = f"{number:036}"
        tokens._keep(f"{number:01100}", Caller(name, (f"role-{number}",), expires_s, (name,)), now_s)

    tracemalloc.start()
    try:
        for number in range(count):
            keep(number, now_s + 3600 + count - number, now_s)
        assert tracemalloc.get_traced_memory()[1] < module._CACHED_BYTES_MAX
    finally:
        tracemalloc.stop()
    kept = [number for number in range(count) if tokens.cached(f"{number:01100}")]
    assert kept == list(range(len(kept))) and 50_000 < len(kept) < count
    keep(count, now_s + 10 * count, now_s + 9 * count)
    assert len(tokens._checked) == 1
    keep(0, now_s, now_s - 1)
    assert tokens.cached(f"{0:01100}") is None
