"""`make demo` runs an exchange on a real Kubernetes cluster, and `make cluster` provides only that cluster.

    python -m e2e.demo [up | cluster [--kind NAME] | down]

`cluster` creates a cluster unless it exists or is given (see docs/internals/e2e.md), and installs the operator. `up`
also applies the exchange, disturbs it, audits it, and leaves it running. `down` removes the cluster.
"""

import argparse
import contextlib
import functools
import os
import shlex
import signal
import subprocess
import sys
from collections.abc import Iterable
from pathlib import Path

from e2e.bring_up import bring_up
from e2e.canaries import try_images, try_versions
from e2e.cluster import ClusterError, Kubectl, Provider, choose_provider, default_name, programs, until
from e2e.cluster.__main__ import install_packages
from e2e.cluster.cache import REPOSITORY
from e2e.cluster.errors import LackError
from e2e.cluster.provider import DEFAULT_NODES
from e2e.cluster.requirements import may_install
from e2e.exchange import GATEWAY, NAMESPACE, SERVICES, TRADERS, Exchange, Trading
from e2e.exchange_loss import lose_and_restore
from e2e.images import IMAGES, Image, image_named
from e2e.images.build import run
from e2e.installation import Installation
from e2e.narration import say, showing_waits, step
from e2e.object_store import ObjectStorage
from e2e.plugin import run_plugin, start_console
from e2e.user_shell import write_activation

RATE_PER_S = 50
"""Rate of commands for each trading account."""
STORE_NAMESPACE = "exchange-backup"
CALM = 500
"""Number of decisions that are measured before the first kill."""
UPGRADE_S = 600.0

CODE = (
    "risk=exchange.risk:Risk",
    "matching=exchange.matching:Matching",
    "matching=exchange.market_data:MarketData",
)
"""The state machines with which the console computes past states."""
CONSOLE_PID = REPOSITORY / ".cache" / "demo-console.pid"
SHELL = REPOSITORY / ".cache" / "cluster"
ACTIVATE = ". .cache/cluster/activate"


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


def start(images: Iterable[Image], nodes: int = DEFAULT_NODES) -> tuple[Provider, Kubectl]:
    """Provide Kubernetes with images and the operator, and write the file for the user's shell."""
    step("Building the images, and starting Kubernetes. The first run takes some minutes.")
    provider = provider_for_demo()
    kubectl = bring_up(provider, images, say, nodes)
    step("Installing the operator: helm install sequencer charts/sequencer")
    Installation(programs.find("helm"), kubectl).upgrade()
    variables = {name: value for name, value in os.environ.items() if name.startswith("E2E_")}
    write_activation(
        SHELL, kubectl, variables | {"E2E_PROVIDER": provider.name, "E2E_CLUSTER": name_of_cluster()}
    )
    return provider, kubectl


def cluster(kind: str) -> None:
    """Provide the cluster of the demo without the exchange, or install the operator in a user's cluster of kind."""
    if kind:
        SHELL.mkdir(parents=True, exist_ok=True)
        run(["kind", "export", "kubeconfig", "--name", kind, "--kubeconfig", str(SHELL / "kubeconfig")])
        load = f"kind load image-archive {{archive}} --name {shlex.quote(kind)}"
        os.environ.update(E2E_PROVIDER="existing", KUBECONFIG=str(SHELL / "kubeconfig"), E2E_LOAD=load)
    start(map(image_named, ("sequencer-node", "sequencer-operator")), 1 if kind else DEFAULT_NODES)
    say(f"\nThe operator runs. Enter `{ACTIVATE}`, and follow docs/guides/start-kubernetes.md.")


def up() -> None:
    """Run the whole demo."""
    provider, kubectl = start(IMAGES)
    step(
        "Starting an S3 server for backups, and the exchange: kubectl apply -f manifests/exchange.yaml",
        "two kinds of resource are enough for a replicated log, two services and a gateway.",
    )
    exchange, storage = Exchange(kubectl, provider.nodes()), ObjectStorage(kubectl, STORE_NAMESPACE)
    say(f"open for trading after {exchange.apply(storage):.0f} s")
    show(kubectl)
    say(f"\nYou can trade along: {exchange.pages[0]} (log in with demo-3)")

    step(
        f"Starting {len(TRADERS)} clients, which send {len(TRADERS) * RATE_PER_S} commands a second from now on"
    )
    _, proof = exchange.trade(RATE_PER_S, functools.partial(disturb, exchange))

    step(
        "Auditing the log",
        "through all of that, no order was lost or executed twice, and no money was created.",
    )
    exchange.wait_until_whole()
    audit = exchange.audit()
    if faults := [*proof.faults, *audit["faults"]]:
        raise ClusterError("The audit found faults:\n" + "\n".join(faults))
    say(
        f"each of {proof.commands:,} commands has one outcome in the log, the one that its client has received"
    )
    say(f"a replay through {' and '.join(SERVICES)} gives the same {audit['trades']:,} trades")
    lose_and_restore(exchange, storage, audit)
    exchange.trade_restored(RATE_PER_S, functools.partial(release, exchange))

    step("Done. Everything is healthy, and keeps running.")
    show(kubectl)
    say_how_to_look_further(exchange)


def disturb(exchange: Exchange, trading: Trading) -> None:
    """Measure without faults, upgrade the members, and kill one component after another while clients continue."""
    trading.wait_for_more(CALM)
    trips = trading.round_trips_us()
    say(f"round trip of a command: p50 {trips['p50'] / 1000:.1f} ms, p99 {trips['p99'] / 1000:.1f} ms")

    image = image_named("sequencer-node").next_reference
    step(
        f"Upgrading the log: kubectl sequencer upgrade main --image {image}",
        "the members restart one by one, the leader last, while clients go on.",
    )
    trading.restart_clocks()
    run_plugin(exchange.namespace, "upgrade", "main", "--image", image, "--no-follow")
    follow_upgrade(exchange, image)
    trading.wait_for_more()
    say(f"longest wait of a client: {trading.longest_gap_ms} ms")

    step("Killing one process of each kind", "another one takes over, and clients only notice a short wait.")
    members = exchange.members()
    for what, pod in (
        ("the leader of the log", members.pod(members.leader())),
        *((f"a replica of {service}", f"{service}-0") for service in SERVICES),
        ("the active gateway", exchange.acting_gateway()),
    ):
        trading.restart_clocks()
        exchange.kill(pod)
        trading.wait_for_more()
        say(f"killed {what} (pod {pod}); longest wait of a client: {trading.longest_gap_ms} ms")
        exchange.wait_until_whole()


def follow_upgrade(exchange: Exchange, image: str) -> None:
    """Print a line for each member that has restarted, and wait for the end of the upgrade."""
    resource, done = exchange.members().resource, 0

    def look() -> bool:
        nonlocal done
        status = resource.status()
        if (updated := (status.get("operation") or {}).get("updated", 0)) > done:
            say(f"{(done := updated)} of {len(status['members'])} members run the new image")
        return status.get("image") == image and not status.get("operation")

    until("the upgrade has ended", look, limit_s=UPGRADE_S, look="See `kubectl sequencer status`.")
    say("all members run the new image")


def release(exchange: Exchange, trading: Trading) -> None:
    """Release new images, and then new versions, while clients continue."""
    try_images(exchange, trading)
    try_versions(exchange, trading)


def show(kubectl: Kubectl) -> None:
    """Wait until the resources are ready, and print them."""
    kubectl.run(
        "--namespace", NAMESPACE, "wait", "--for=condition=Ready", "seq,sms", "--all", "--timeout=180s"
    )
    say(f"\n$ kubectl --namespace {NAMESPACE} get seq,sms")
    say(kubectl.run("--namespace", NAMESPACE, "get", "seq,sms").rstrip())


def say_how_to_look_further(exchange: Exchange) -> None:
    """Start a console. Print its address, that of the web page, and useful commands for this cluster."""
    console, address = start_console(exchange.namespace, *CODE, log=CONSOLE_PID.with_suffix(".log"))
    CONSOLE_PID.write_text(str(console.pid), encoding="ascii")
    say(
        f"\nTrade at {exchange.pages[0]} (log in with demo-3), and see each message at {address}\n"
        "Look around:\n"
        f"  {ACTIVATE}\n"
        f"  kubectl sequencer status --namespace {NAMESPACE}\n"
        f"  kubectl logs {GATEWAY}-0 --namespace {NAMESPACE}\n"
        f"  kubectl scale sms/risk --replicas 3 --namespace {NAMESPACE}\n"
        "docs/guides/start-kubernetes.md runs a service of your own here. `make demo-down` removes everything."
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
    parser.add_argument("verb", nargs="?", choices=("up", "cluster", "down"), default="up")
    parser.add_argument("--kind", default="", help="name of your own cluster of kind")
    options = parser.parse_args()
    try:
        with showing_waits():
            if options.verb == "cluster":
                cluster(options.kind)
                return 0
            stop_console()
            if options.verb == "up":
                up()
            else:
                choose_provider(cluster=name_of_cluster()).down()
                say("The cluster of the demo is removed.")
    except (ClusterError, subprocess.SubprocessError, FileNotFoundError) as error:
        print(f"\n{error}", file=sys.stderr)
        if isinstance(error, LackError):
            print("\n`make run` runs the same exchange without Kubernetes, root and Docker.", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
