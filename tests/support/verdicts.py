"""Statuses of nodes with verdicts, as JSON trees."""

from support.fakes.node import status_tree

SLOWING = {
    "kind": "slowing_handler",
    "service": "auctions",
    "handler": "Auctions.bid",
    "text": "`Auctions.bid` takes 49 ms, three times as long as an hour ago.",
    "advice": "Watch it with `sequencer top`, and measure it with `sequencer bench --sweep`.",
}
CLOCK = {"kind": "clock_off", "text": "The log's clock is 9 s behind.", "advice": "Check the clocks."}


def disk(node):
    """Return the verdict of a node on its disk."""
    return {
        "kind": "disk_filling",
        "text": f"The disk of node {node} is full in 2 h.",
        "advice": "Trim the log.",
    }


def figures(number, name, state="ok", **fields):
    """Return the figures of a service with one replica that has caught up."""
    handler = {
        "name": f"{name.title()}.bid",
        "per_s": 10,
        "mean_s": 0.049,
        "share": 0.49,
        "count": 5,
        "total_s": 1,
    }
    replica = {"replica": 1, "age_s": 0.1, "behind_s": 0, "backlog": 0, "busy": 0.49, "memory_bytes": 1 << 26}
    known = {"behind_s": 0, "backlog": 0, "replicas": [replica | {"handlers": [handler]}]}
    return {"id": number, "name": name, "state": state} | ({} if state == "unknown" else known) | fields


def judged(verdicts=(), services=None, **changes):
    """Return the status of a leader with the services `auctions` (7) and `quiet` (9), which both answer."""
    connected = [{"replica": 1, "is_active": True}]
    logged = [
        {"id": number, "name": name, "epoch": 1, "version": 1, "k": 1, "connected": connected}
        for number, name in ((7, "auctions"), (9, "quiet"))
    ]
    performance = {"verdicts": list(verdicts), "services": services}
    return status_tree(**{"services": logged, "performance": performance} | changes)


def slowing(**changes):
    """Return the status of a leader that names a handler of `auctions`."""
    return judged([SLOWING | changes], [figures(7, "auctions", "slowing_handler"), figures(9, "quiet")])


def well():
    """Return the status of a leader whose services keep up."""
    return judged([], [figures(7, "auctions"), figures(9, "quiet")])
