"""A replica gets out of a handler that never returns, and the previous version answers that message.

Input: a regular expression that backtracks for ever, which holds the interpreter's lock, inside a handler that catches
everything. The node, replicas, the timer signal and the copy of the process are real. Every wait is for a condition.
"""

from sequencer.admin import Admin, Connection
from support.processes.cluster import Cluster
from support.processes.services import Asker, ReplicaProcess

MACHINE = """
import re
from support.machines.services import Answer, Echo

class Endless(Echo, name="Echo"):
    def answer(self, number, ctx):
        try:
            re.fullmatch("(a+)+b", "a" * (100 if number == 3 else 1))
        except BaseException:
            ctx.emit(Answer(number, 0))
        else:
            super().answer(number, ctx)
"""


def test_a_version_that_hangs_in_a_handler_is_rolled_back(tmp_path):
    (tmp_path / "code").mkdir()
    (tmp_path / "code" / "endless.py").write_text(MACHINE)
    new = {"machine": "endless:Endless", "wrap": ("env", f"PYTHONPATH={tmp_path}/code")}
    with Cluster(tmp_path / "cluster", nodes=1) as cluster:
        cluster.finalize()
        asker = Asker(cluster, "one")
        admin = Admin(Connection(admin_endpoints=[one.admin for one in cluster.configs.values()]))
        with ReplicaProcess(cluster, "one", 1):
            asker.begin()
            with ReplicaProcess(cluster, "one", 2, "--version", "2", "--standby", **new) as endless:
                endless.wait_until_ready()
                service = admin.service("one")
                service.force_promote(2)
                asker.ask(4)
                asker.until(lambda: service.health().state == "halted", "the report of the halt")
                assert "endless.py:8" in service.health().why
                service.canary().rollback()
                asker.until(lambda: len(asker.answers) >= 5, "all answers")
                assert [(one.number, one.count) for one, _ in asker.answers] == [(n, n) for n in range(1, 6)]
                assert [frame.epoch for _, frame in asker.answers] == [1, 2, 3, 3, 3]
                assert endless.stop() == 0
