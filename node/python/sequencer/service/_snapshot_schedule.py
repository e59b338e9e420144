"""Former name of `_snapshots`."""

from sequencer.service._snapshots import ReplicaSnapshots as ReplicaSnapshots
