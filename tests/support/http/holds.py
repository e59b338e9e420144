"""A second gateway of the shop, for callers with several accounts."""

from support.http.site import GATEWAY, write_shop

_ROUTES = """
[tool.sequencer.http.api.routes]
"POST /holds" = { command = "Hold", owner = "account", answers = { Held = 201 } }
"POST /releases" = { command = "Release", owner = "account", answers = { Held = 200, Refused = 409 } }
"GET /accounts/{account}/holds/{name}" = { query = "GetHold", owner = "account", answers = { Held = 200 } }
"GET /events" = { events = ["Held"], owner = "account" }
"""


def holds_gateway(site, folder):
    """Start it, and wait until it serves. The claim `owns` has a caller's accounts."""
    tables = (
        (GATEWAY + _ROUTES)
        .replace("http.api", "http.holds")
        .replace("tokens = {", 'tokens = { accounts = "owns",')
    )
    write_shop(folder, site.issuer, tables)
    return site.gateway(FOLDER=folder).ready()
