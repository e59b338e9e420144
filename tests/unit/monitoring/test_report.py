"""The state of replicas, in a report and as Prometheus metrics.

Input: the metrics of two replicas as served by `sequencer service --metrics`, and a log with the registration of their
service.
"""

from prometheus_client import CollectorRegistry, generate_latest
from sequencer.admin import ClusterStatus
from sequencer.cli.top_view import headlines
from sequencer.monitoring.exporter import ReportCollector
from sequencer.monitoring.log_metrics import LogFigures
from sequencer.monitoring.replica_metrics import read_hosts
from sequencer.monitoring.report import Reporter
from support.expected import expect
from support.logs.builder import LogBuilder

METRICS = """
sequencer_service_position_bytes{{{one}}} 800.0
sequencer_service_is_in_charge{{{one}}} 1.0
sequencer_service_bad_inputs_total{{{one},reason="too_new"}} {bad}
sequencer_service_bad_inputs_total{{{one},reason="undecodable"}} 1.0
sequencer_service_processing_seconds_bucket{{{one},schema="17",le="1e-05"}} 3.0
sequencer_service_processing_seconds_bucket{{{one},schema="17",le="+Inf"}} 4.0
sequencer_service_processing_seconds_count{{{one},schema="17"}} 4.0
sequencer_service_processing_seconds_sum{{{one},schema="17"}} 0.008
"""


def test_replicas_are_in_the_report_and_among_its_metrics() -> None:
    hosts = []
    for replica in (1, 2):
        labels = f'service="echo",version="1",replica="{replica}"'
        hosts += read_hosts("here", METRICS.format(one=labels, bad=float(replica)))
    collector = ReportCollector()
    registry = CollectorRegistry()
    registry.register(collector)
    assert generate_latest(registry) == b""
    log, figures = LogBuilder(), LogFigures()
    log.registration(9, "echo")
    figures.take(0, 0, log.end, log.data, 1.0)
    collector.report = report = Reporter(window_s=10).report(
        figures.look(2.0), ClusterStatus(()), hosts, [], 2.0
    )
    expect("\n".join(line for line, _ in headlines(report) if "echo" in line), numbers=True)
    lines = generate_latest(registry).decode().splitlines()
    assert 'sequencer_log_bad_inputs{replica="2",service="echo"} 3.0' in lines
    assert 'sequencer_log_processing_mean_seconds{replica="1",schema="17",service="echo"} 0.002' in lines
    bounds = [line for line in lines if line.startswith("sequencer_log_processing_seconds{")]
    assert [line.rsplit(" ", 1)[1] for line in bounds] == ["1e-05", "+Inf"] * 2
