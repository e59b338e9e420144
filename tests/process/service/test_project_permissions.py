"""With permissions, a replica may announce its project, and only until its service is registered."""

from sequencer._records._bodies import service_body
from sequencer._records._reader_records import OrderKind, encode_order, reader_group
from sequencer._records._starts import announcements, expectation_body
from sequencer.admin import Admin, Connection
from sequencer.errors import NotAuthorizedError
from sequencer.types import FrameKind, service_id
from support.processes.secure_cluster import SecureCluster

RULES = """
[identities]
till = {run = "till", read = "all"}
desk = {publish = [7]}
"""


def test_only_a_replica_of_a_new_service_may_announce_other_names(tmp_path):
    def log_of(identity):
        tls = cluster.certificates.write(identity)
        return Admin(Connection(addresses=addresses, cluster=cluster.name, tls=tls)).log

    def are_admitted(identity, records):
        log, found = log_of(identity), []
        for source, body in records:
            try:
                found.append(
                    log.send(FrameKind.CLUSTER_VERSION, body, source_id=source).outcome == "admitted"
                )
            except NotAuthorizedError:
                found.append(False)
        return found

    project = announcements(["books", "till"], ["hooks"])
    more = [
        (0, expectation_body({"audit": service_id("audit")}, stored_to=0)),
        (reader_group("hooks"), encode_order("hooks", OrderKind.DELETE)),
    ]
    with SecureCluster(tmp_path, RULES) as cluster:
        cluster.finalize()
        addresses = list(cluster.addresses.values())
        assert are_admitted("desk", project) == [False, False]
        assert are_admitted("till", project + more) == [True, True, False, False]
        body = service_body(name="till", version=1, hold_bytes=0, tick_ns=0, agree=1)
        log_of("till").send(FrameKind.SERVICE_REGISTRATION, body, source_id=service_id("till"))
        assert are_admitted("till", announcements(["late"], ["later"])) == [False, False]
