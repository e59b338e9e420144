"""Fuzzes configuration files and the bodies of admin requests: any input gives a result or a typed refusal."""

import contextlib
import json
import os
import re
from uuid import UUID

from hypothesis import given, settings
from hypothesis import strategies as st
from sequencer.errors import ConfigError
from sequencer.local.setup import ClusterSettings, plan
from sequencer.node.access import parse_rules
from sequencer.node.admin_routes import ROUTES
from sequencer.node.config_file import config_to_toml, parse_config
from starlette.testclient import TestClient
from support.stepped.cluster import SteppedCluster

EXAMPLES = os.environ.get("FUZZ_EXAMPLES")
FUZZ = settings(max_examples=int(EXAMPLES or 300), deadline=None, derandomize=EXAMPLES is None)
CONFIG = config_to_toml(
    plan(
        ClusterSettings(),
        cluster=UUID(int=9),
        data=[UUID(int=n) for n in (1, 2, 3)],
        ports=list(range(2000, 2006)),
    )[0]
)
RULES = 'plain_members = [1]\n[identities.a]\npublish = [1]\nread = ["risk"]\nrun = "risk"\nclass = 2\n'
BODIES = (
    '{"to": 2, "lease": {"session": 7, "epoch": 2, "operation": 1}}',
    '{"name": "a", "timeout_ms": 9000}',
    '{"version": 2, "epoch": 1}',
    f'{{"id": 4, "data": "{UUID(int=4)}"}}',
)
EXTREMES = (
    "-1",
    "0",
    str(2**64),
    "9" * 5000,
    "nan",
    "1e999",
    "true",
    "null",
    "[" * 5000,
    "{}",
    '""',
    '"\\ud800"',
    '"\\u0000"',
    '"[::1"',
    '"a:²"',
)


@st.composite
def damaged(draw: st.DrawFn, text: str) -> str:
    """Replace some strings and numbers."""
    parts = re.split(r'("[^"]*"|\d+)', text)
    for _ in range(draw(st.integers(1, 3))):
        parts[draw(st.sampled_from(range(1, len(parts), 2)))] = draw(
            st.sampled_from(EXTREMES) | st.text() | (st.text() | st.integers()).map(json.dumps)
        )
    return "".join(parts)


@FUZZ
@given(damaged(CONFIG), damaged(RULES))
def test_files_raise_nothing_but_a_config_error(config: str, rules: str) -> None:
    with contextlib.suppress(ConfigError):
        parse_config(config)
    with contextlib.suppress(ConfigError):
        for name, one in parse_rules(rules).identities.items():
            one.to_native(name)


def test_no_body_causes_an_internal_error() -> None:
    routes = [(one.method, re.sub(r"{\w+}", "2", one.path)) for one in ROUTES if one.method != "GET"]

    @FUZZ
    @given(st.sampled_from(routes), st.sampled_from(BODIES).flatmap(damaged).map(str.encode) | st.binary())
    def send(route: tuple[str, str], body: bytes) -> None:
        assert (
            client.request(*route, content=body, headers={"content-type": "application/json"}).status_code
            < 500
        )

    with TestClient(SteppedCluster().application) as client:
        send()
