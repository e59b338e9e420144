"""Plans for a `SequencerCluster`: its members, certificates, backups, upgrades and deletion."""
