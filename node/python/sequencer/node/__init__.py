"""The process of one cluster member: configuration, start and stop, admin endpoint and metrics.

This package contains the parts around the native node that may block or fail without an effect on the log. Consensus,
storage and network are in the Rust crates behind `sequencer._native`; the command line is in `sequencer.cli`.
"""

from sequencer.node.config import Limits, NodeConfig, Timing
from sequencer.node.config_file import read_config
from sequencer.node.status import NodeStatus

__all__ = ["Limits", "NodeConfig", "NodeStatus", "Timing", "read_config"]
