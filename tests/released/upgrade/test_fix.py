"""FIX gateways of the latest release and of this build form one group, and number the reject for a notice equally."""

from support.fix.fussy import ACME, order
from support.fix.operation import log_on, receive, wait_for_session
from support.fix.venue import run_venue
from support.processes.dev_cluster import wait_for

DESK, GATEWAY = "support.fix.fussy:Desk", "support.fix.fussy:WideGateway"


def test_this_build_passes_as_a_canary_and_resends_a_reject_of_the_release(tmp_path, released):
    options = {"gateway": GATEWAY, "machine": DESK, "options": ("--takeover-after", "60")}
    with run_venue(tmp_path, ACME, names=("old",), pythons={"old": released.python}, **options) as venue:
        old = venue.active()
        wait_for_session(venue, "acme", lambda one: one.mapping, "with its terms")
        with log_on(venue, "acme") as peer:
            peer.send(order("unread", 101))
            first = receive(peer, "j")
            new = venue.start("new", "--check-code", "--check-messages", "1", gateway=GATEWAY)

            def is_proved():
                peer.send(order(f"order-{peer.next_out}"))
                receive(peer, "8")
                assert new.process.poll() is None
                return new.session_count() > 0 or None

            wait_for(is_proved, "the proof of this build")

        rejects = []
        for leaving, coming in ((old, new), (new, old)):
            leaving.hand_over()
            wait_for(lambda coming=coming: venue.active() is coming or None, "the handover")
            with log_on(venue, "acme", next_out=peer.next_out) as peer:
                peer.send("35=2|7=1|16=0")
                while (message := peer.receive()).type != "j":
                    pass
                rejects.append((message.number, message[45], message[379]))
        assert rejects == [(first.number, "2", "unread")] * 2
        assert "cannot serve" not in old.text() + new.text()
