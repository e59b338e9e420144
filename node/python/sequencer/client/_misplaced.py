"""Errors of a client that is used outside the process or the event loop that has its connections."""

from sequencer._problems import Problem, Step
from sequencer.errors import RejectedError, SessionClosedError


class WrongLoopError(RejectedError, RuntimeError):
    """Programs of earlier releases know this case as a `RuntimeError` of asyncio."""


def forked() -> SessionClosedError:
    """Return the error for a client that a child process has inherited."""
    text = "This client was created before a fork, so its connections belong to the parent process."
    step = Step("Create a client in each process, after the fork.")
    return Problem("client_forked", text, {}, (step,)).error(SessionClosedError, kind="client_forked")


def other_loop() -> WrongLoopError:
    """Return the error for an asyncio client in a second event loop."""
    text = "This client has its connections in another event loop. Each `asyncio.run` starts a new one."
    step = Step("Create a client in each event loop, or use `sequencer.client.blocking`.")
    return Problem("other_event_loop", text, {}, (step,)).error(WrongLoopError, kind="other_event_loop")


def no_own_thread() -> WrongLoopError:
    """Return the error for a blocking client whose thread is a greenlet beside a running event loop."""
    text = "This client gets no thread of its own, as under gevent or eventlet, and another event loop is running."
    step = Step("Share one blocking client in this process.")
    return Problem("no_own_thread", text, {}, (step,)).error(WrongLoopError, kind="no_own_thread")
