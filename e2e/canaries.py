"""Tries new versions of a service of the exchange while clients trade: a faulty one, a good one, and the way back."""

import json
from collections.abc import Callable
from typing import Any

from e2e.cluster import ClusterError, until
from e2e.exchange import Exchange, Trading
from e2e.images import image_named
from e2e.narration import say, step
from e2e.operated_cluster import Resource
from e2e.plugin import run_plugin

SERVICE = "risk"
STEP_S = 120.0
CONDITIONS = {"minMessages": 100, "minSeconds": 5}


def try_versions(exchange: Exchange, trading: Trading) -> None:
    """Run the whole procedure. Afterwards, the resource names version 1 again.

    Raises:
        ClusterError: A faulty version was promoted, or a good one was not.
    """
    service = next(one for one in exchange.services if one.name == SERVICE)
    trading.wait_for_more()
    first = {"version": 1, "entrypoints": _entrypoints(exchange)}

    step(
        f"Starting version 2 of {SERVICE}, which is one cent off in one of 50 orders",
        "a canary finds a wrong answer before any client gets it, even with automatic approval.",
    )
    service.patch(
        {
            "version": 2,
            "entrypoints": ["exchange.trial:Faulty"],
            "canary": CONDITIONS | {"approval": "Automatic"},
        }
    )
    wait(service, "a difference is found", lambda: canary_of(service).get("difference"))
    say(plugin(exchange, "canary", SERVICE))
    active = service.status()["active"]["version"]
    if active != 1:
        raise ClusterError(f"Version {active} of {SERVICE} answers, although it is faulty.")
    say(plugin(exchange, "abort", SERVICE))
    wait(service, "the canary is removed", lambda: not canary_of(service))

    step(
        f"Starting version 3 of {SERVICE}, which has no fault",
        "a version that has agreed with the live log takes over the state while clients trade.",
    )
    corrected = {"version": 3, "entrypoints": ["exchange.trial:Corrected"]}
    service.patch(corrected | {"canary": CONDITIONS | {"approval": "Manual"}})
    wait(service, "it meets all conditions", lambda: canary_of(service).get("phase") == "AwaitingApproval")
    say(plugin(exchange, "canary", SERVICE))
    trading.restart_clocks()
    trading.wait_for_more(200)
    calm_ms = trading.longest_gap_ms
    trading.restart_clocks()
    say(plugin(exchange, "approve", SERVICE))
    wait(service, "version 3 answers", lambda: active_in(service) == 3)
    trading.wait_for_more()
    say(f"promoted; longest wait of a client: {trading.longest_gap_ms} ms, and {calm_ms} ms before")

    step("Returning to version 1", "a rollback keeps everything that version 3 has booked.")
    trading.restart_clocks()
    say(plugin(exchange, "rollback", SERVICE))
    wait(service, "version 1 answers", lambda: active_in(service) == 1)
    trading.wait_for_more()
    say(f"returned; longest wait of a client: {trading.longest_gap_ms} ms")
    say("As after any rollback, the manifest is set back to the version that answers.")
    service.patch(first)
    service.wait_for_condition("Ready", "True", limit_s=STEP_S)


def try_images(exchange: Exchange, trading: Trading) -> None:
    """Give all programs a new image, in which one rule has changed without a new version; then correct that rule.

    Raises:
        ClusterError: The changed rule has replaced a pod, or the corrected image has not.
    """
    image, service = image_named("sequencer-exchange").next_reference, exchange.services[0]
    entrypoints, selector = _entrypoints(exchange), f"sequencer.dev/service={SERVICE}"
    trading.wait_for_more(CONDITIONS["minMessages"])
    before = exchange.namespace.ready_pods(selector)

    step(
        f"Applying a new image to all programs. {SERVICE} is one cent off in one of 50 orders, and keeps its version",
        "changed rules cannot slip in without a new version.",
    )
    trading.restart_clocks()
    service.patch({"image": image, "entrypoints": ["exchange.trial:Faulty"]})
    for other in exchange.services[1:]:
        other.patch({"image": image})
    wait(service, "the image is refused", lambda: service.condition("Stalled").get("reason") == "CodeDiffers")
    say(f"{SERVICE}: {service.condition('Stalled')['message']}")
    if exchange.namespace.ready_pods(selector) != before:
        raise ClusterError(f"The refused image has changed the pods of {SERVICE}.")

    step("Correcting that rule", "an image that gives the same answers replaces the pods by itself.")
    service.patch({"entrypoints": entrypoints})
    exchange.wait_until_whole()
    say(f"all programs run the new image; longest wait of a client: {trading.longest_gap_ms} ms")


def plugin(exchange: Exchange, *words: str) -> str:
    """Run `kubectl sequencer`, and return the command with its output."""
    return f"\n$ kubectl sequencer {' '.join(words)}\n{run_plugin(exchange.namespace, *words)}"


def _entrypoints(exchange: Exchange) -> list[str]:
    return list(
        json.loads(exchange.namespace.run("get", "sms", SERVICE, "--output=jsonpath={.spec.entrypoints}"))
    )


def canary_of(service: Resource) -> dict[str, Any]:
    """Return the status of the new version; empty without one."""
    return dict(service.status().get("canary") or {})


def active_in(service: Resource) -> int:
    """Return the version that answers; 0 if the status names none."""
    return int((service.status().get("active") or {}).get("version", 0))


def wait(service: Resource, what: str, look: Callable[[], object]) -> None:
    """Wait for a step of the operator."""
    until(
        what,
        lambda: bool(look()),
        limit_s=STEP_S,
        look=f"See `kubectl --namespace {service.namespace.name} describe sms {service.name}`.",
    )
