"""`kubectl sequencer`: a plugin of `kubectl`, the tool for operating clusters on Kubernetes.

`kubectl` runs any program on the path whose name begins with `kubectl-`. This package has the options and the output of
the plugin's own commands, and offers those of `sequencer` too. The logic is in `sequencer.kubernetes`.
"""

from sequencer.cli.kubectl.plugin import main

__all__ = ["main"]
