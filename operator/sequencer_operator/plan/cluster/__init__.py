"""Plans for a `SequencerCluster`: its members, certificates, backups, upgrades and deletion.

`planner` chooses the actions, and `status` computes the status. Modules that services need too are in `plan`.
"""

__all__: list[str] = []
