"""The parts of a node's status that describe gateways."""

from typing import Annotated, Final

from msgspec import Meta, Struct

from sequencer._problems import Problem, Step


class GatewayGroup(Struct, frozen=True, kw_only=True):
    """A gateway of the catalogue. Each of its processes reports to the leader once per second."""

    name: str
    silent_ns: Annotated[
        int | None,
        Meta(description="Time since the newest report of any process; null for none in this term."),
    ] = None


class GatewayTrouble(Struct, frozen=True, kw_only=True):
    """The trouble that a gateway has reported to this node in the last five seconds."""

    group: str
    name: str
    halted_at: Annotated[int, Meta(description="Position of the message at which it has halted.")] = 0
    schema_id: Annotated[int, Meta(description="Schema of that message.")] = 0
    halt: Annotated[str, Meta(description="Why it cannot decode it; empty unless it has halted.")] = ""
    save_failure: Annotated[str, Meta(description="Why it cannot save its state; empty if it can.")] = ""


HALTED: Final = "gateway_halted"


def halt_problem(subject: str, position: int, schema_id: int, why: str) -> Problem:
    """Return the problem of a gateway that cannot decode a message; `subject` begins the sentence."""
    steps = (
        Step("Deploy a gateway whose classes decode each version in the log; it continues here."),
        Step("If no gateway of the group is active to prove that version, accept it with --accept-code."),
        Step("To see the class of the sender", "schema show", (str(schema_id),)),
    )
    text = f"{subject} cannot decode the message of schema {schema_id} at position {position}: {why}."
    return Problem(HALTED, text, {"position": position, "schema_id": schema_id, "why": why}, steps)


def gateway_problems(troubles: tuple[GatewayTrouble, ...]) -> list[Problem]:
    """Return the problems that gateways have reported."""
    found = []
    for one in troubles:
        subject = f"Gateway {one.group}/{one.name}"
        if one.halt:
            found.append(halt_problem(f"{subject} has halted. It", one.halted_at, one.schema_id, one.halt))
        if one.save_failure:
            text = f"{subject} cannot save its state. {one.save_failure}"
            step = Step("Remove the cause, such as a full disk; the gateway tries again by itself.")
            found.append(
                Problem("gateway_cannot_save", text, {"group": one.group, "name": one.name}, (step,))
            )
    return found
