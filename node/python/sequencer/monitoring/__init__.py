"""Metrics and causal traces computed from the log, for `sequencer top` and `sequencer trace`.

`log_metrics` and `tree` compute them from frames, without a cluster or a terminal. `node_status`, `log_reader` and
`sources` read from nodes and disks; `report_view` and `tree_view` format the output. The command-line options are in
`sequencer.cli.top` and `sequencer.cli.trace`.
"""

__all__: list[str] = []
