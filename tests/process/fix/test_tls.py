"""QuickFIX/J trades through TLS 1.2 and 1.3, with certificates on both sides. All processes and sockets are real."""

from support.fix.quickfix import Initiator, Terms
from support.fix.venue import counterparties, mutual_tls, run_venue
from support.fix.wire import order


def test_quickfix_trades_through_each_version_of_tls(tmp_path):
    sessions = [Terms(f"TLS{minor}", settings={"EnabledProtocols": f"TLSv1.{minor}"}) for minor in (2, 3)]
    ours, theirs = mutual_tls(tmp_path / "tls")
    with (
        run_venue(tmp_path, counterparties(*sessions), nodes=1, names=("a",), settings=ours) as venue,
        Initiator(tmp_path / "quickfix", [venue.port], sessions, tls=theirs) as initiator,
    ):
        for session in initiator.sessions.values():
            session.log_on()
            session.send(*(order(str(number)) for number in range(200)))
            session.wait(lambda it=session: len(it.delivered) == 200, "its reports")
            assert [report[11] for report in session.delivered] == [str(number) for number in range(200)]
