name: Fault
description: Something does not work as the manual says.
labels: [bug]
body:
  - type: markdown
    attributes:
      value: >-
        Issues are public. Report a vulnerability in private, under Security, "Report a vulnerability".
        Remove keys, tokens and your customers' data from all that you paste.
  - type: textarea
    id: fault
    attributes:
      label: What happened, and what did you expect?
      description: >-
        Say first if an acknowledged message was lost, doubled or reordered, or if replicas differ.
        In that case, keep the data folders of the members.
    validations:
      required: true
  - type: textarea
    id: steps
    attributes:
      label: Steps that repeat it
      description: Commands, manifests or a small program. For a failed simulation, the commit and the command that it printed.
  - type: input
    id: release
    attributes:
      label: Release
      description: The output of `sequencer --version`, and the releases of nodes and operator if they differ.
    validations:
      required: true
  - type: input
    id: platform
    attributes:
      label: Platform
      description: Operating system, processor, Python, and Kubernetes if you use it.
  - type: textarea
    id: output
    attributes:
      label: Diagnosis and logs
      description: The output of `sequencer doctor` or `kubectl sequencer doctor`, and the log lines around the fault.
      render: text
