"""Audits the log of a finished history with the code of all releases that have answered."""

from dataclasses import replace

from life.log_facts import NAME, SERVICE
from life.stepped_ground import machines_of
from life.story import Violation, require
from sequencer.errors import SequencerError
from sequencer.replay import ClusterLog, Replayer

_NAME = "a replay agrees"


def check_replay(ground, log):
    """Replay all epochs, and return how many were compared. If the log is whole, none may be left out."""
    cluster, logged = ground.cluster, len(log.read().outputs)
    program, is_whole = cluster.program("replay"), ground.has_whole_log
    connection = replace(cluster.connection, stores=[ground.store] if ground.store else [])
    try:
        # The end of the replay is fixed first, because the operator may still switch the version.
        history = ClusterLog(connection, program.environment)
        version = log.books().release.version
        code = {one.version: machines_of(one) for one in log.releases()}
        replayer = Replayer(code.pop(version), service=SERVICE, version=version, previous=code, name=NAME)
        report = replayer.run(history)
    except SequencerError as error:
        if is_whole:
            raise Violation(_NAME, str(error)) from error
        return 0
    finally:
        program.kill()
    # Nothing can be compared with a version that has halted, so its successor may break the invariant.
    violation = None if report.difference else report.violation
    if violation and any(one.rules.leak for one in log.releases(upto=violation.epoch)):
        return 0
    require(report.is_equal, _NAME, f"it finds {report.difference or report.violation}")
    require(not is_whole or log.books().adds_up, _NAME, "it misses a broken invariant")
    if is_whole:
        omitted = [one for one in report.epochs if one.omission is not None or one.left_out]
        require(not omitted, _NAME, f"it leaves out {omitted}")
        require(report.outputs >= logged, _NAME, f"it compares {report.outputs} of {logged} outputs")
    return sum(one.is_own for one in report.epochs)
