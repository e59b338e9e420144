"""Runs `kubectl` in the namespace of a command, and turns its errors into sentences with the next step."""

import json
import re
import shlex
import subprocess
import time
from collections.abc import Callable
from dataclasses import dataclass

import msgspec
from msgspec.structs import replace

from sequencer._problems import Step
from sequencer.errors import FailedError, RefusedError

_TIMEOUT_S = 30.0
"""Limit of one request. With its option `--request-timeout`, kubectl would ignore the service account of a pod."""
_LOOK_EVERY_S = 0.5
_NO_OPERATOR = (
    "This Kubernetes cluster has no resources of the sequencer operator. Install the operator, or select another "
    "cluster with `kubectl config use-context`."
)
NO_REACTION = "Check that the operator runs: `kubectl get pods --all-namespaces | grep sequencer-operator`."
_NO_SERVER = "Check the selected cluster with `kubectl cluster-info`."
_NEXT_STEPS = (
    ("doesn't have a resource type", _NO_OPERATOR),
    ("could not find the requested resource", _NO_OPERATOR),
    ("no matches for kind", _NO_OPERATOR),
)
"""Parts of errors whose text is replaced."""
_ADVICE = (
    ("(Forbidden)", "Ask an administrator of the Kubernetes cluster for this permission."),
    ("(Unauthorized)", "Renew your credentials for the Kubernetes cluster."),
    ("must be logged in", "Renew your credentials for the Kubernetes cluster."),
    ("was refused - did you specify", _NO_SERVER),
    ("Unable to connect", _NO_SERVER),
    ("i/o timeout", _NO_SERVER),
    ("Client.Timeout", _NO_SERVER),
    ("is waiting to start", "Repeat the command once the pod runs."),
)
"""Parts of errors that get a further sentence."""
_NOT_FOUND = re.compile(r'\(NotFound\): (\S+) "(.+)" not found')
_FORBIDDEN = re.compile(r'User "([^"]+)" cannot (\w+) resource "([^"]+)"(?:.* in the namespace "([^"]+)")?')
_NOISE = re.compile(r"command terminated with exit code|Defaulted container|Warning: |[EIW]\d{4} ")
"""Beginnings of lines that do not say what failed."""
_KINDS = {
    "sequencerclusters.sequencer.dev": ("SequencerCluster", "seq"),
    "statemachineservices.sequencer.dev": ("StateMachineService", "sms"),
}


class NotFoundError(FailedError):
    """The resource does not exist."""


class ForbiddenError(FailedError, RefusedError):
    """The user lacks a permission in Kubernetes; the message names its verb and resource.

    A command reports it like a node's refusal `not_authorized`.
    """

    def __init__(self, message: str) -> None:
        body = {"kind": "not_authorized", "message": message, "is_retryable": False, "facts": {}}
        super().__init__(message, body=body)


@dataclass(frozen=True)
class Kubectl:
    """`kubectl` in one namespace.

    Attributes:
        namespace: None for the namespace of the context.
        context: None for the current context.
    """

    namespace: str | None = None
    context: str | None = None

    @property
    def place(self) -> str:
        """The namespace as part of a sentence."""
        return "the current namespace" if self.namespace is None else f"namespace {self.namespace}"

    @property
    def suffix(self) -> str:
        """Options that select this namespace, for commands that a message proposes; empty if they need none."""
        return "".join(f" {shlex.quote(word)}" for word in self.command()[1:])

    def command(self, *words: str) -> list[str]:
        """Return a command line of `kubectl`."""
        options = {"--context": self.context, "--namespace": self.namespace}
        return [
            "kubectl",
            *(word for key, value in options.items() if value is not None for word in (key, value)),
            *words,
        ]

    def run(self, *words: str) -> str:
        """Send a request to the API server, and return the output of `kubectl`.

        Raises:
            NotFoundError: The resource does not exist.
            FailedError: `kubectl` is missing, or has failed.
        """
        try:
            done = subprocess.run(  # noqa: S603  # the user's own kubectl
                self.command(*words),
                capture_output=True,
                text=True,
                errors="replace",
                check=False,
                timeout=_TIMEOUT_S,
            )
        except subprocess.TimeoutExpired as error:
            raise FailedError(f"kubectl got no answer within {error.timeout:g} s. {_NO_SERVER}") from error
        except OSError as error:
            raise missing(error) from error
        if done.returncode != 0:
            raise self.explain(done.stderr)
        return done.stdout

    def read[T](self, kind: type[T], *words: str) -> T:
        """Run `kubectl get`, and decode its output.

        Raises:
            FailedError: As for `run`, or a resource has unknown contents.
        """
        text = self.run("get", *words, "--output=json")
        try:
            return msgspec.json.decode(text, type=kind)
        except msgspec.DecodeError as error:
            raise FailedError(
                f"The resources in {self.place} cannot be read: {error}. Use the plugin of the operator's release."
            ) from error

    def patch(self, kind: str, *names: str, changes: dict[str, object]) -> str:
        """Merge changes into resources, and return them as JSON, as the API server has stored them.

        Raises:
            FailedError: As for `run`.
        """
        return self.run(
            "patch", kind, *names, "--type=merge", "--patch", json.dumps(changes), "--output=json"
        )

    def explain(self, said: str) -> FailedError:
        """Turn the error output of `kubectl` into an exception with the next step."""
        found = _NOT_FOUND.search(said)
        if found is not None:
            kind, short = _KINDS.get(found[1], (found[1], found[1]))
            return NotFoundError(
                f"There is no {kind} {found[2]} in {self.place}. `kubectl get {short} --all-namespaces` lists all."
            )
        if found := _FORBIDDEN.search(said):
            user, verb, resource, namespace = found.groups()
            place = f"namespace {namespace}" if namespace else "all namespaces"
            return ForbiddenError(
                f"User {user} lacks the permission `{verb}` for `{resource}` in {place}. Ask an administrator of the "
                "Kubernetes cluster for it; the ClusterRole sequencer-admin has all that this plugin needs."
            )
        for part, text in _NEXT_STEPS:
            if part in said:
                return FailedError(text)
        text = " ".join(line.strip() for line in said.splitlines() if line.strip() and not _NOISE.match(line))
        text = (
            re.sub(r"^(error: |Error from server( \(\w+\))?: )", "", text)
            or "kubectl failed without a message."
        )
        advice = next((advice for part, advice in _ADVICE if part in said), "")
        return FailedError(f"{text.rstrip('.')}. {advice}".rstrip())


def watch_until[T](read: Callable[[], T], has_ended: Callable[[T], bool], wait_s: float) -> T:
    """Read a resource until the operator has reacted or the time is over, and return its last state."""
    deadline_s = time.monotonic() + wait_s
    while not has_ended(found := read()) and time.monotonic() < deadline_s:
        time.sleep(_LOOK_EVERY_S)
    return found


def missing(error: OSError) -> FailedError:
    """Return the exception for a `kubectl` that cannot be run."""
    return FailedError(f"kubectl cannot be run: {error.strerror}. Install it, or add its directory to PATH.")


def kubectl_step(kubectl: Kubectl, purpose: str, command: str) -> Step:
    """Return the step for a command of `kubectl`, in the same namespace. Names in Kubernetes have no spaces."""
    program, *words = command.split() + kubectl.command()[1:]
    count = 2 if words[0] == "sequencer" else 1
    return Step(purpose, " ".join(words[:count]), tuple(words[count:]), program=program)


def on_kubernetes(command: str, *arguments: str, purpose: str = "To continue") -> Step:
    """Return the step for the words behind `kubectl`, without a namespace."""
    return Step(purpose, command, arguments, program="kubectl")


def with_suffix(step: Step, suffix: str) -> Step:
    """Return a step whose command ends with the options in `Kubectl.suffix`."""
    return replace(step, arguments=(*step.arguments, *shlex.split(suffix))) if step.command else step
