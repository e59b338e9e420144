"""The whole archiver on a stepped cluster."""

import dataclasses
from uuid import UUID

import msgspec
from sequencer.admin import Admin
from sequencer.archiving import ArchiverProcess, ArchiverSettings
from sequencer.backup import LogArchive, restore_cluster, store_name
from sequencer.node.native import init_restored_node
from sequencer.object_store import ObjectStore
from sequencer.types import Position
from support.stepped.cluster import SteppedCluster
from support.stepped.requester import Requester


class Backup:
    """A cluster, and archivers that come and go. The stores are directories."""

    def __init__(self, directory, **settings):
        self.cluster, self.directory = SteppedCluster(**settings), directory

    @property
    def uuid(self):
        """UUID of the cluster."""
        return self.cluster.connection.cluster

    def start(self, *stores, report_bytes=1, delay_s=0.2, **options):
        """Start an archiver, and return its copies."""
        self.program = self.cluster.program()
        connection = self.connection(*stores)
        settings = ArchiverSettings(report_bytes=report_bytes, delay_s=delay_s, **options)
        self.process = ArchiverProcess(connection, settings, environment=self.program.environment)
        self.program.run(self.process.turn)
        return self.process.archivers

    def connection(self, *stores):
        """Return the connection to the cluster, with these stores."""
        return dataclasses.replace(self.cluster.connection, stores=tuple(map(self.url, stores)))

    def restore(self, *names, **options):
        """Replace the node by one that is restored from some stores, by default from `regular`."""
        cluster, uuid, directory = self.cluster, UUID(int=3), self.directory / "node"
        stores = [ObjectStore(self.url(one), environment=cluster.environment) for one in names or ["regular"]]
        restored = restore_cluster(stores, cluster=str(uuid), **options)
        config = msgspec.structs.replace(cluster.config, cluster=uuid)
        init_restored_node(msgspec.structs.replace(config, directory=str(directory)), restored.snapshot)
        cluster.put_disk({one.name: one.read_bytes() for one in (directory / "log").iterdir()}, config)
        cluster.requester = Requester(cluster.connect(), "after the restore")

    def url(self, store):
        """Return the URL of a store."""
        return store_name(str(self.directory / store))

    def publish(self, payload=b"message"):
        """Publish a message, and wait until all stores of the running archiver have it."""
        at = self.cluster.requester.publish(payload)
        self.cluster.run_until(lambda: all(one.position > at for one in self.process.archivers))
        return at

    def holds(self):
        """Return the position of each store's own hold."""
        return {one.store.rpartition("/")[2]: one.end for one in self.cluster.status().retention.stores}

    def wait_for_hold(self, store, position):
        """Run until the hold of a store has reached a position."""
        self.cluster.run_until(lambda: self.holds().get(store, 0) >= position)

    def post(self, path, **body):
        """Send a request to the admin endpoint."""
        Admin(self.cluster.connection, self.cluster.environment).leader_endpoint().send("POST", path, body)

    def path(self, store, position):
        """Return the file of the part that contains a position."""
        (found,) = (
            path
            for path in self.directory.glob(f"{store}/clusters/{self.uuid}/log/*")
            if int(path.name[:20]) <= position < int(path.name[21:41])
        )
        return found

    def stored(self, store, cluster=None):
        """Return the stored log from position 0 up to its first gap."""
        archive = LogArchive(ObjectStore(self.url(store)), cluster=cluster or self.uuid)
        return b"".join(piece.frames for piece in archive.read(Position(0), archive.parts()))

    def has_all(self, store, end):
        """Return whether a store has the cluster's log up to a position."""
        stored = self.stored(store)
        return len(stored) >= end and self.cluster.log.data.startswith(stored)
