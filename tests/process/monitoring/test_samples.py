"""Samples of real replicas reach the leader, also from inside a handler that never ends; the advice then works."""

import re

import msgspec
from sequencer.local import ClusterSettings, run_cluster
from sequencer.service.echo import ECHO_MESSAGE
from support.processes.dev_cluster import wait_for

CODE = """
from msgspec import Struct
from sequencer.state_machine import Context, StateMachine, handles, message, on_timer

@message(schema=101)
class Halve(Struct, frozen=True):
    number: int

class Halver(StateMachine):
    seen: list[int]

    def __init__(self) -> None:
        self.seen = []

    @handles(Halve)
    def halve(self, halve: Halve, ctx: Context) -> None:
        number = halve.number
        while number != 1: number //= 2
        self.seen.append(halve.number)
        ctx.schedule("rest", at=ctx.time_ns)

    @on_timer("rest")
    def rest(self, ctx: Context) -> None:
        pass
"""


def test_an_endless_handler_is_named_with_its_line_and_corrected_code_continues(tmp_path):
    (tmp_path / "halver.py").write_text(CODE)
    line = CODE.splitlines().index("        while number != 1: number //= 2") + 1
    with run_cluster(tmp_path / "cluster", ClusterSettings(nodes=1)) as cluster:
        cluster.wait_for_leader()
        variables = {"PYTHONPATH": str(tmp_path)}
        replica = cluster.start_replica(
            ["halver:Halver"], service="halver", options=["--client-schema=101"], variables=variables
        )
        cluster.start_replica(
            ["sequencer.service.native:Echo"], service="echo", options=[f"--client-schema={ECHO_MESSAGE}"]
        )

        def counts():
            performance = cluster.admin.leader().performance
            replicas = (
                [one for service in performance.services or () for one in service.replicas]
                if performance
                else []
            )
            return {it.name: it.count for one in replicas for it in one.handlers if it.count}

        def verdicts():
            """Return None while a busy host delays the node's looks."""
            performance = cluster.admin.leader().performance
            return performance and performance.verdicts

        wait_for(
            lambda: [one.state for one in cluster.admin.services()] == ["up", "up"] or None, "both services"
        )
        with cluster.connection.client() as client, client.open_session("numbers") as session:

            def halve(*numbers):
                payloads = [msgspec.msgpack.encode({"number": one}) for one in numbers]
                return session.publish_many(payloads, schema_id=101, schema_version=1)

            halve(*range(1, 1001))
            session.publish_many([b"12345678"] * 500, schema_id=ECHO_MESSAGE, schema_version=1)
            expected = {"Halver.halve": 1000, "Halver.rest": 1000, f"NativeEcho(schema {ECHO_MESSAGE})": 500}
            wait_for(lambda: counts() == expected or None, "exact counts, also of a state machine in Rust")
            (position,) = halve(0)
        (verdict,) = wait_for(
            lambda: [one for one in verdicts() or () if "halver.py" in one.text] or None, "a verdict"
        )
        assert (verdict.kind, verdict.service, verdict.handler) == ("stuck", "halver", "Halver.halve")
        assert re.search(rf"\bhalver\.py:{line}\b", verdict.text)
        assert f"`sequencer trace {position}`" in verdict.advice
        log = tmp_path / "cluster/halver-0.log"
        wait_for(lambda: "in halve" in log.read_text(), "the stack")

        (tmp_path / "halver.py").write_text(CODE.replace("number != 1", "number > 1"))
        replica.kill()
        replica.restart()
        wait_for(
            lambda: (counts().get("Halver.halve") == 1001 and verdicts() == ()) or None,
            "the end of the verdict",
        )
