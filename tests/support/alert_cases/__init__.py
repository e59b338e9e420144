"""The situations in which each alert must fire, and the labels that they share."""

CLUSTER = {"namespace": "trading", "sequencer_cluster": "main"}
SERVICE = {"namespace": "trading", "service": "risk"}
OF_CLUSTER = {"kind": "SequencerCluster", "namespace": "trading", "name": "main"}
RISK = ("StateMachineService", "risk")
WEB = ("StateMachineService", "web")
Changes = dict[str, str | None]
"""Samples of changed series by name; None removes a series."""
OF_RISK = {**CLUSTER, "service": "risk"}
Case = tuple[str, Changes, dict[str, str], str]
"""The name of an alert, the changed series, its labels, and its summary."""
