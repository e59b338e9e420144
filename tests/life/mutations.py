"""Faults that the project once had, planted again. The histories must find each one.

A mutation edits the source of one or two functions of the product, and swaps their code for the time of a history. So
the product has no switches for tests. If a function or its text is gone, the run fails: plant the same fault anew.
"""

import ast
import contextlib
import inspect
import pkgutil
import re
import textwrap
from typing import NamedTuple

from life import search
from life.steps import plan

SEEDS = 200
"""A mutation is missed if this many histories from seed 1 on, and that of its hint, break no property."""


class Edit(NamedTuple):
    """Replaces a text in a function. Without `old`, the function begins with the statements in `new`."""

    target: str
    old: str
    new: str


class Mutation(NamedTuple):
    """A fault, and a seed that has found it.

    Attributes:
        needs: Pattern for the steps of the histories that are worth a try; it only saves time.
    """

    hint: int
    needs: str
    edits: tuple


def _mutation(hint, needs, *edits):
    return Mutation(hint, needs, tuple(Edit(*one) for one in edits))


_MACHINE, _SERVICE, _VERDICT = "sequencer.state_machine", "sequencer.service", "sequencer.verdict"
_CANARY, _PLAN = "sequencer.canary", "sequencer_operator.plan"

MUTATIONS = {
    # Wrong books.
    "undecodable-attribute-is-reset": _mutation(
        16,
        "enum.*large",
        (
            f"{_MACHINE}._conversion:convert",
            "migration is None or not is_empty(attribute.kept.data)",
            "False",
        ),
    ),
    "rollback-to-the-first-version": _mutation(
        14,
        "promote.*promote.*rollback",
        (f"{_VERDICT}.service_facts:continued_version", "return entry.continues", "return 1"),
    ),
    "operator-returns-to-the-first-version": _mutation(
        56,
        "promote.*promote.*rollback",
        (
            f"{_PLAN}.log_facts:LoggedService.last_switch",
            "return changes[-1] if",
            "return changes[0] if",
        ),
    ),
    "new-attribute-is-dropped-silently": _mutation(
        2,
        "points",
        (f"{_MACHINE}._conversion:convert", "in dropped - used if", "in () if"),
    ),
    "wrong-copy-of-the-state-is-trusted": _mutation(
        141,
        "wrong previous",
        (f"{_SERVICE}._trial._digest_check:DigestCheck.turn", "", "self.epoch = epoch; return"),
    ),
    "rollback-admits-newer-messages": _mutation(
        136,
        "schema.*newest",
        (f"{_VERDICT}.switch_record:plan_switch", "if lowers_schemas else", "if False else"),
    ),
    "rewind-is-not-checked": _mutation(
        76,
        "promote.*rewind",
        ("sequencer.admin._frame_switch._rewind_check:find_rewind_harm", "", "return None"),
        ("sequencer.admin._frame_switch._rewind_check:find_rewind_obstacle", "", "return None"),
    ),
    "version-is-promoted-unseen": _mutation(
        55,
        "force promote unseen",
        ("sequencer.admin._forced_switch:ForcedSwitch._send_promotion", "", "allow_unseen = True"),
    ),
    "replica-continues-a-discarded-state": _mutation(
        199,
        "force promote discarding",
        ("sequencer.admin._forced_switch:ForcedSwitch._send_promotion", "mark |= RECOMPUTED", "pass"),
    ),
    "replica-without-the-old-code-answers-for-it": _mutation(
        7,
        "plan rollback",
        (
            f"{_MACHINE}._apply:Applying._change_version",
            "",
            "if self._versions is None and (wanted := self._native.wanted_version()):\n"
            "    self._native.change_program(self._runner, self._machines.clock, wanted[0], False)\n"
            "    return True",
        ),
    ),
    "returned-epoch-runs-the-new-code": _mutation(
        130,
        "promote.*rollback",
        (f"{_MACHINE}.versions:Versions.machines", ".version]", ".runner]"),
    ),
    "old-code-needs-the-new-packages": _mutation(
        48,
        "dependency",
        (f"{_SERVICE}._starting_point:StartingPoint.may_fall_back", "", "return False"),
        (f"{_VERDICT}._case:Case.restart_advice", "", "return ()"),
    ),
    "old-version-answers-queries": _mutation(
        10,
        "query",
        (
            f"{_SERVICE}._queries:QueryQueue.turn",
            "waiting[0].at_least < kernel.position",
            "waiting[0].at_least < kernel.position or mode is Mode.HOLDING",
        ),
        (f"{_SERVICE}._queries:QueryQueue._answer", "self._newest,", "max(self._newest, one.at_least),"),
        (
            f"{_SERVICE}._queries:QueryQueue._answer",
            "=kernel.position,",
            "=max(kernel.position, one.at_least + 8),",
        ),
    ),
    "announced-service-misses-its-first-frame": _mutation(
        3,
        "",
        (
            f"{_SERVICE}._wayfinder:Wayfinder._follow_start",
            "",
            "start = start and start._replace(first=start.at)",
        ),
    ),
    "history-is-left-out": _mutation(
        8,
        "",
        (
            f"{_SERVICE}._wayfinder:Wayfinder._follow_start",
            "",
            "start = start._replace(first=start.first or start.at) if start else None",
        ),
    ),
    # The service stops, and stays down.
    "pending-timer-is-dropped-silently": _mutation(
        15,
        "(renamed|new) timer",
        (f"{_MACHINE}._transfer:_continue_timers", "timer.name != START", "False"),
    ),
    "second-halt-exports-the-first": _mutation(
        6,
        "poison.*skip.*poison",
        (f"{_SERVICE}._follower:Follower.source", " or front[:2] != (kernel.epoch, kernel.position)", ""),
    ),
    "no-take-over-behind-a-cancel": _mutation(
        212,
        "poison.*cancel.*take over",
        (f"{_SERVICE}._stops:StopResolver._changes_early", ".get(following)", ".get(kernel.epoch + 1)"),
    ),
    "nobody-succeeds-in-a-take-over-behind-a-rewind": _mutation(
        53,
        "rewind.*take over|force promote.*crash active.*rewind",
        (
            f"{_SERVICE}._switching._epoch_takeover:EpochTakeover._begin",
            "successor_number(self._settings.replica)",
            "self._settings.replica",
        ),
    ),
    "halted-version-cannot-be-left": _mutation(
        6,
        "poison",
        (f"{_SERVICE}._follower:Follower.source", "", "if self.kernel.stopped: return None"),
    ),
    "later-skip-beats-a-take-over": _mutation(
        24,
        "skip again",
        (
            f"{_SERVICE}._stops:StopResolver.read_ahead",
            "",
            "if kernel.stopped and self._is_skipped(kernel, frames, at): return True",
        ),
    ),
    "operator-deletes-the-active-version": _mutation(
        18,
        "deploy",
        (
            f"{_PLAN}.service.switches:_unused_versions",
            "(active, next_version(facts))",
            "(next_version(facts),)",
        ),
    ),
    # A bad version passes.
    "state-is-not-compared": _mutation(
        169,
        "wrong state",
        (f"{_CANARY}._state_check:find_mismatches", "active.hash != facts.hash", "False"),
    ),
    "queries-are-not-compared": _mutation(
        19,
        "wrong query",
        (f"{_CANARY}._state_check:find_mismatches", "own.answer == sample.answer", "True"),
    ),
    "invariants-do-not-run": _mutation(
        88,
        "broken invariant",
        (f"{_MACHINE}._invariants:find_violations", "", "return []"),
    ),
    "restart-erases-differences": _mutation(
        4,
        "examine.*lose disk",
        (f"{_SERVICE}._trial._canary_objections:objection_of", "", "return None"),
    ),
    "expectation-hides-long-text": _mutation(
        14,
        "wrong long text",
        (f"{_CANARY}._expectations:_reduced", "[leaf for leaf", "[str(leaf)[:200] for leaf"),
    ),
    "converted-state-has-no-digest": _mutation(
        194,
        "random migration",
        (f"{_MACHINE}._transfer:converted_digest", "", "return 1"),
    ),
    "timer-payloads-are-not-decoded": _mutation(
        13,
        "timer payload",
        (f"{_MACHINE}._running_machines:RunningMachines.check_timers", "", "return"),
    ),
    "failing-code-passes-its-check": _mutation(
        43,
        "patch",
        (
            f"{_SERVICE}._code_acceptance:CodeAcceptance._has_reproduced",
            "",
            "if self._follower.halt: return True",
        ),
    ),
    # A good version fails, or a status is not true.
    "trial-begins-in-an-earlier-epoch": _mutation(
        15,
        "fee.recompute.*equal.previous",
        (f"{_SERVICE}._trial._canary:ReplicaCanary._follow", "", "return self._is_on_trial"),
    ),
    "version-is-blamed-for-an-earlier-one": _mutation(
        14,
        "wrong.*deploy.*promote",
        (
            f"{_VERDICT}._findings:judge_comparison",
            "if is_current and (",
            "if found.version < case.version and (",
        ),
    ),
    "timer-can-never-be-removed": _mutation(
        51,
        "renamed timer",
        (
            f"{_CANARY}._state_check:find_mismatches",
            "",
            "for name in export.attributes.keys() - kernel.attribute_facts().keys():\n"
            "    if 'timers(' in name: yield Mismatch(what='state', name=name, position=0, since=since)",
        ),
    ),
    "failure-burns-the-version-number": _mutation(
        14,
        "fixed",
        (f"{_VERDICT}._findings:judge_comparison", "found.code in codes", "True"),
    ),
    "halted-service-is-up": _mutation(
        0,
        "poison",
        ("sequencer.admin._service_health:judge_service", "one.halted_at is None and ", ""),
    ),
    "replay-cannot-pass-a-take-over": _mutation(
        38,
        "poison.*force promote.*take over",
        ("sequencer.replay._stops:find_continuation", "", "before = None"),
    ),
    "any-old-manifest-rolls-back": _mutation(
        59,
        "promote.*jump days",
        (f"{_PLAN}.service.approvals:_why_no_revert", "", "return ''"),
    ),
}


@contextlib.contextmanager
def planted(name, mutations=MUTATIONS):
    """Plant a fault during the block."""
    edits = {}
    for edit in mutations[name].edits:
        found = pkgutil.resolve_name(edit.target)
        edits.setdefault(getattr(found, "fget", found), []).append(edit)
    codes = {function: function.__code__ for function in edits}
    try:
        for function, its in edits.items():
            function.__code__ = _compile(function, its)
        yield
    finally:
        for function, code in codes.items():
            function.__code__ = code


def _compile(function, edits):
    source = textwrap.dedent(inspect.getsource(function))
    for edit in edits:
        assert edit.old in source, f"{edit.target} does not contain {edit.old!r} any more"
        source = source.replace(edit.old, edit.new, 1) if edit.old else source
    tree = ast.parse(source)
    for edit in edits:
        tree.body[0].body[:0] = [] if edit.old else ast.parse(edit.new).body
    module = compile(tree, f"mutated {function.__qualname__}", "exec")
    return next(one for one in module.co_consts if getattr(one, "co_name", "") == function.__name__)


def hunt(name, mutations=MUTATIONS, plan=plan, play=search.play):
    """Return the first history that breaks a property only with the fault, and whether its seed is the hint."""
    hint, needs, edits = mutations[name]
    # Every history of backups asks the operator's planner; those of a service do so only on Kubernetes.
    is_of_operator = mutations is MUTATIONS and edits[0].target.startswith(_PLAN)
    for seed in (hint, *range(1, SEEDS + 1)):
        setting, steps = plan(seed)
        if (is_of_operator and not setting.is_kubernetes) or not re.search(needs, ", ".join(map(str, steps))):
            continue
        with planted(name, mutations):
            outcome = play(seed)
        # An error in the planted code itself proves nothing.
        if outcome.broken and 'File "mutated' not in outcome.text and not play(seed).broken:
            return outcome, seed == hint
    return None, False
