"""Cases of the alerts for readers, requests, HTTP and FIX."""

from support.alert_cases import CLUSTER, OF_RISK, Case
from support.alert_series import (
    REPLICAS,
    STEPS,
    UNKNOWN_RESULTS,
    always,
    fix,
    http,
    member,
    replica,
)

OF_REPORT = {**CLUSTER, "reader": "report"}
OF_FIX = {"namespace": "trading", "group": "fix"}
OF_ACME = {**OF_FIX, "session": "acme"}

CASES: list[Case] = [
    (
        "SequencerReaderStopped",
        {member("reader_verdict", kind="reader_stopped", reader="report"): always(2)},
        OF_REPORT,
        "Reader trading/report has stopped, and waits for a person.",
    ),
    (
        # Its process starts and fails again and again.
        "SequencerReaderAbsent",
        {
            member("reader_verdict", kind="reader_absent", reader="report"): "2 stale " * (STEPS // 2),
            member("reader_verdict_is_unknown", reader="report"): "0 1 " * (STEPS // 2),
        },
        OF_REPORT,
        "Reader trading/report has no active instance that reports.",
    ),
    (
        "SequencerReaderBehind",
        {
            member("reader_verdict", kind="reader_retrying", reader="report"): "1 stale " * (STEPS // 2),
            member("reader_verdict", kind="reader_lagging", reader="report"): "stale 2 " * (STEPS // 2),
        },
        OF_REPORT,
        "Reader trading/report is behind the log, or cannot reach its target.",
    ),
    (
        "SequencerRequestUnanswered",
        {replica("unanswered_request_seconds"): always(901)},
        OF_RISK,
        "A request to service trading/risk has had no answer for 15 minutes.",
    ),
    (
        "SequencerKeysRunOut",
        {replica("keys_used_ratio"): f"0.8+0x{STEPS}"},
        OF_RISK,
        "A caller of service trading/risk has used 80 % of its keys.",
    ),
    (
        "SequencerConnectionsRunOut",
        {member("connections"): always(80)},
        CLUSTER,
        "A member of cluster trading/main has 80 % of the connections that it accepts.",
    ),
    (
        "SequencerResultsUnknown",
        {UNKNOWN_RESULTS: f"0+1x{STEPS}"},
        {**CLUSTER, "reader": "cards"},
        "Calls of reader trading/cards have had no result in time.",
    ),
    (
        "SequencerHttpFails",
        {http("requests_total", status="503"): f"0+100x{STEPS}"},
        {"namespace": "trading", "gateway": "api"},
        "More than 5 % of the requests to gateway trading/api fail.",
    ),
    (
        "SequencerHttpKeysStale",
        {http("keys_are_stale"): always(1)},
        {"namespace": "trading", "gateway": "api"},
        "Gateway trading/api cannot fetch the keys for tokens.",
    ),
    (
        "SequencerFixSessionInDoubt",
        {**{fix("is_in_doubt", one): always(1) for one in REPLICAS}, fix("is_logged_on"): always(0)},
        OF_ACME,
        "A gateway of trading/fix cannot compute the messages of the FIX session acme, and does not serve it.",
    ),
    (
        "SequencerFixSessionHeld",
        {fix("is_held"): always(1), fix("is_logged_on"): always(0)},
        OF_ACME,
        "The FIX session acme of trading/fix cannot log on until it is released.",
    ),
    (
        "SequencerFixSessionAbsent",
        {fix("is_logged_on"): always(0)},
        OF_ACME,
        "The FIX session acme of trading/fix is not logged on during its hours.",
    ),
    (
        "SequencerFixSessionBehind",
        {fix("unsent_messages"): always(5000)},
        OF_ACME,
        "5000 messages wait for the FIX session acme of trading/fix.",
    ),
    (
        "SequencerFixReportsUnconfirmed",
        {fix("unconfirmed_bytes", session="closed"): always(40 << 20)},
        {**OF_FIX, "session": "closed"},
        "40MiB of reports wait in memory for the FIX session closed of trading/fix.",
    ),
    (
        # The first failure of this process.
        "SequencerFixMappingFails",
        {fix("mapping_errors_total"): "_x40 1+0x100"},
        OF_ACME,
        "The mapping of trading/fix has failed for the FIX session acme.",
    ),
    (
        "SequencerFixMappingFails",
        {fix("mapping_errors_total"): "1+0x40 2+0x100"},
        OF_ACME,
        "The mapping of trading/fix has failed for the FIX session acme.",
    ),
    (
        "SequencerFixCannotResend",
        {fix("lacks_messages", "1", one): always(1) for one in ("acme", "closed")},
        {**OF_FIX, "name": "1"},
        "Gateway 1 of trading/fix lacks FIX messages of the day, and cannot resend them.",
    ),
    (
        "SequencerFixReportsDiscarded",
        {fix("discarded_messages"): always(508)},
        OF_ACME,
        "A reset has discarded unsent reports of the FIX session acme of trading/fix.",
    ),
    (
        "SequencerFixConfigIgnored",
        {fix("config_is_ignored", "1", ""): always(1)},
        OF_FIX,
        "A FIX gateway of trading/fix does not use all of its configuration.",
    ),
    (
        "SequencerFixCertificateExpiring",
        {fix("certificate_end_seconds", "1", ""): always(3 * 86_400)},
        OF_FIX,
        "The certificate of the FIX port of trading/fix expires within a week.",
    ),
]
