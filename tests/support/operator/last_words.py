"""Facts of pods whose process has failed, as the kubelet passes its last lines on."""

import io
import os
from contextlib import redirect_stderr, suppress
from dataclasses import replace
from unittest.mock import patch

from sequencer.cli.last_words import logging_failure
from sequencer_operator.observe.objects import pod_facts
from support.operator.versions import LOG, among, running

IN_POD = {"KUBERNETES_SERVICE_HOST": "127.0.0.1"}
MISLEADING = "OOMKilled. There is no module that contains no log, and has not closed within 1 s."
"""A sentence that several patterns match."""


def record_of(error, module="sequencer.cli"):
    """Return the record that a process in a pod logs when this error of a module ends it."""
    written = io.StringIO()
    with patch.dict(os.environ, IN_POD), redirect_stderr(written), suppress(type(error)), logging_failure():
        exec(compile("raise error", __file__, "exec"), {"__name__": module, "error": error})  # noqa: S102
    return written.getvalue().strip()


def crashed(*lines):
    """Return a pod that crashes with these lines."""
    ended = {"terminated": {"exitCode": 1, "message": "\n".join(lines) + "\n"}}
    container = {"state": {"waiting": {"reason": "CrashLoopBackOff"}}, "lastState": ended}
    status = {"phase": "Running", "containerStatuses": [container]}
    return pod_facts({"metadata": {"name": "one", "uid": "1"}, "status": status})


def crashed_service(*lines):
    """Return a service whose pods all crash with these lines."""
    facts, ended = among(1, running(1)[1], log=LOG), crashed(*lines)
    return replace(
        facts, pods=tuple(replace(ended, name=pod.name, template=pod.template) for pod in facts.pods)
    )
