# Version 2 of a service, as a canary with a gate. Copy this file, and set your own image, classes and messages.
#
# Version 1 keeps answering while version 2 is compared with it. `kubectl sequencer canary bank` shows the comparison.
# Once all conditions are met, `kubectl sequencer approve bank` switches.
apiVersion: sequencer.dev/v1alpha1
kind: StateMachineService
metadata:
  name: bank
spec:
  clusterRef: main
  image: registry.example.com/bank:2
  entrypoints: ["bank:Bank"]
  clientSchemas: [101]
  version: 2
  canary:
    # With Automatic, the operator switches as soon as all conditions are met.
    approval: Manual
    minMessages: 10000
    minSeconds: 600
    # Any other difference between the outputs or the states of the two versions prevents the switch.
    expected:
    - {message: Paid, field: balance, reason: a fee of one cent for each payment}
    # Attributes go by the name of their state machine.
    - {message: bank, field: balance, reason: the same fee}
    - {message: bank, field: paid, reason: the same fee}
    # The gate is open while the query returns no series. It is closed while Prometheus does not answer.
    gates:
    - name: no-critical-alert
      url: http://prometheus.monitoring.svc:9090
      query: ALERTS{alertstate="firing", severity="critical"}
