"""`make demo`: runs an exchange on a real Kubernetes cluster, kills its processes during trading, and audits it.

    python -m e2e.demo [up | down]

`up` creates a cluster unless one is given (see docs/internals/e2e.md), installs the operator, applies the exchange, and
leaves everything running for inspection. A second `up` continues with the existing cluster. `down` removes it.
"""

import argparse
import contextlib
import functools
import os
import signal
import subprocess
import sys
import time
from pathlib import Path

from e2e.bring_up import bring_up
from e2e.canaries import try_images, try_versions
from e2e.cluster import ClusterError, Kubectl, Provider, choose_provider, default_name, programs
from e2e.cluster.__main__ import install_packages
from e2e.cluster.cache import REPOSITORY
from e2e.cluster.provider import DEFAULT_NODES
from e2e.cluster.requirements import may_install
from e2e.exchange import GATEWAY, NAMESPACE, SERVICES, TRADERS, Exchange, Trading
from e2e.exchange_loss import lose_and_restore
from e2e.images import IMAGES, image_named
from e2e.installation import Installation
from e2e.object_store import ObjectStorage
from e2e.plugin import run_plugin, start_console

RATE_PER_S = 50
"""Rate of commands for each trading account."""
STORE_NAMESPACE = "exchange-backup"
CALM = 500
"""Number of decisions that are measured before the first kill."""

CODE = (
    "risk=exchange.risk:Risk",
    "matching=exchange.matching:Matching",
    "matching=exchange.market_data:MarketData",
)
"""The state machines with which the console computes past states."""
CONSOLE_PID = REPOSITORY / ".cache" / "demo-console.pid"

say = functools.partial(print, flush=True)
_BEGAN_S = time.monotonic()


def step(text: str) -> None:
    """Print the next step, with the time since the start."""
    say(f"\n[{time.monotonic() - _BEGAN_S:5.0f} s] {text}")


def name_of_cluster() -> str:
    """Return the name of the demo's own cluster, so that tests and demo never remove each other's cluster."""
    return default_name().replace("e2e-", "demo-", 1)


def provider_for_demo() -> Provider:
    """Return a provider that can run here. If the user is root, missing Debian packages are installed.

    Raises:
        ClusterError: No provider can run. The message lists the missing requirements.
    """
    try:
        return choose_provider(cluster=name_of_cluster())
    except ClusterError:
        if not may_install():
            raise
        install_packages()
        return choose_provider(cluster=name_of_cluster())


def up() -> None:
    """Run the whole demo."""
    provider = provider_for_demo()
    step(
        f"Starting Kubernetes with {DEFAULT_NODES} nodes (provider `{provider.name}`). The first run also builds it."
    )
    kubectl = bring_up(provider, IMAGES, say)

    step("Installing the operator: helm install sequencer charts/sequencer")
    Installation(programs.find("helm"), kubectl).upgrade()

    step("Starting an S3 server for backups, and the exchange: kubectl apply -f manifests/exchange.yaml")
    exchange = Exchange(kubectl, provider.nodes())
    storage = ObjectStorage(kubectl, STORE_NAMESPACE)
    seconds = exchange.apply(storage)
    say(f"open for trading after {seconds:.0f} s")
    show(kubectl)
    say(f"\nWeb page: {exchange.pages[0]} (log in with demo-3)")

    count = len(TRADERS)
    step(f"Trading with {count} accounts through the gateway, with {count * RATE_PER_S} commands per second.")
    _, proof = exchange.trade(RATE_PER_S, functools.partial(disturb, exchange))

    step("Checking that no command was lost or executed twice")
    exchange.wait_until_whole()
    audit = exchange.audit()
    say(
        f"compared clients with the log: {proof.commands:,} commands, each with one outcome, as its client received it"
    )
    say(
        f"replayed the log through the code of {' and '.join(SERVICES)}: {audit['frames']:,} frames, "
        f"{audit['trades']:,} trades"
    )
    faults = [*proof.faults, *audit["faults"]]
    if faults:
        raise ClusterError("The audit found faults:\n" + "\n".join(faults))
    say(
        f"each order has its report or its notice: {audit['reports']:,} reports, {audit['notices']:,} notices"
    )
    say("No order was lost or executed twice, and no money was created or lost.")
    show(kubectl)
    lose_and_restore(exchange, storage, audit, step, say)
    trading = exchange.trade_restored(RATE_PER_S, functools.partial(release, exchange))
    say(f"{trading.decided:,} commands were decided meanwhile.")
    show(kubectl)
    say_how_to_look_further(kubectl, exchange)


def disturb(exchange: Exchange, trading: Trading) -> None:
    """Measure without faults, upgrade the members, and kill one component after another while clients continue."""
    trading.wait_for_more(CALM)
    trips = trading.round_trips_us()
    say(
        f"{trading.decided:,} decided; round trip p50 {trips['p50'] / 1000:.1f} ms, p99 {trips['p99'] / 1000:.1f} ms"
    )
    trading.restart_clocks()
    image = image_named("sequencer-node").next_reference
    say(f"\n$ kubectl sequencer upgrade main --image {image}")
    say(run_plugin(exchange.namespace, "upgrade", "main", "--image", image))
    trading.wait_for_more()
    say(f"upgraded all members; longest wait of a client: {trading.longest_gap_ms} ms\n")
    members = exchange.members()
    leader = members.leader()
    for what, pod in (
        ("the leader of the log", members.pod(leader)),
        *((f"a replica of {service}", f"{service}-0") for service in SERVICES),
        ("the active gateway", exchange.acting_gateway()),
    ):
        trading.restart_clocks()
        exchange.kill(pod)
        trading.wait_for_more()
        say(f"killed {what} (pod {pod}); longest wait of a client: {trading.longest_gap_ms} ms")
        exchange.wait_until_whole()


def release(exchange: Exchange, trading: Trading) -> None:
    """Release new images, and then new versions, while clients continue."""
    for procedure in (try_images, try_versions):
        procedure(exchange, trading, step, lambda text: say(f"{text}\n"))


def show(kubectl: Kubectl) -> None:
    """Print the resources that a user checks first."""
    say(f"\n$ kubectl --namespace {NAMESPACE} get seq,sms")
    say(kubectl.run("--namespace", NAMESPACE, "get", "seq,sms").rstrip())


def say_how_to_look_further(kubectl: Kubectl, exchange: Exchange) -> None:
    """Start a console. Print its address, that of the web page, and useful commands for this cluster."""
    console, address = start_console(exchange.namespace, *CODE, log=CONSOLE_PID.with_suffix(".log"))
    CONSOLE_PID.write_text(str(console.pid), encoding="ascii")
    say(
        f"\nThe exchange is still running. Web page: {exchange.pages[0]} (log in with demo-3)\n"
        f"The console is at {address}\n"
        "Useful commands:\n"
        f"  export KUBECONFIG={kubectl.kubeconfig} PATH={Path(kubectl.program).parent}:$PATH\n"
        f"  kubectl --namespace {NAMESPACE} describe seq main      # conditions and events, with the next steps\n"
        f"  kubectl --namespace {NAMESPACE} logs {GATEWAY}-0\n"
        f"  kubectl --namespace {NAMESPACE} scale sms/risk --replicas 3\n"
        "`make demo-down` removes the cluster, and stops the console."
    )


def stop_console() -> None:
    """Stop the console of the last run, unless another process has its id by now."""
    with contextlib.suppress(OSError, ValueError):
        pid = int(CONSOLE_PID.read_text(encoding="ascii"))
        CONSOLE_PID.unlink()
        if CODE[0] in Path(f"/proc/{pid}/cmdline").read_text(encoding="utf-8"):
            os.kill(pid, signal.SIGTERM)


def main() -> int:
    """Run the program with the options of the command line; return 0 if all checks passed."""
    parser = argparse.ArgumentParser(
        prog="make demo", description="Run an exchange on a real Kubernetes cluster."
    )
    parser.add_argument("verb", nargs="?", choices=("up", "down"), default="up")
    verb = parser.parse_args().verb
    stop_console()
    try:
        if verb == "up":
            up()
        else:
            choose_provider(cluster=name_of_cluster()).down()
            say("The cluster of the demo is removed.")
    except ClusterError as error:
        print(f"\n{error}", file=sys.stderr)
        if verb == "up":
            print(
                "\nWithout Kubernetes, root and Docker, you can run the same exchange as plain processes:\n"
                "  .venv/bin/sequencer dev --example exchange",
                file=sys.stderr,
            )
        return 1
    except subprocess.SubprocessError as error:
        print(f"\n{error}", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
