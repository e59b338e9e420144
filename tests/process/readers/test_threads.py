"""A reader without coroutines, in its host on a real node."""

import sqlite3
import threading

from sequencer.reader import Reader, handles
from support.kafka.connectors import Sent
from support.kafka.scene import running_scene
from support.processes.dev_cluster import wait_for


class Database(Reader):
    start, last, is_closed = "beginning", None, False

    def open(self):
        # The id of a thread may be used again, but its local values end with it.
        self.local = threading.local()
        self.local.connection = sqlite3.connect(":memory:")

    @handles(Sent)
    def sent(self, message, delivery):
        (self.last,) = self.local.connection.execute("SELECT ?", [message.number]).fetchone()

    def close(self):
        self.local.connection.close()
        self.is_closed = True


def test_open_the_handlers_and_close_share_one_thread(tmp_path):
    with running_scene(tmp_path / "cluster") as scene:
        scene.allow(3701)
        with scene.reader(Database, "database") as reader:
            scene.publish([Sent(7)])
            assert wait_for(lambda: reader.last, "the effect") == 7
        assert reader.is_closed
