"""Faults that the operator once had, planted again by `life.planting`. The histories must find each one."""

from life.planting import Mutation, always, replace, returns

MUTATIONS = {
    # A request never ends.
    "lost-member-needs-a-free-node": Mutation(
        returns("it has a member"), returns(""), hint=88, needs="lose disk"
    ),
    "member-stays-without-a-node": Mutation(returns(False), hint=55, needs="renew nodes|lose node"),
    "two-clusters-get-the-same-ports": Mutation(returns(False), returns(""), hint=1, needs="^second"),
    # The status is false.
    "only-founders-count-without-a-leader": Mutation(
        always({}, 2),
        replace("is_founder or (_ and _)", "is_founder"),
        hint=19,
        needs="scale.*lose disk most",
    ),
    "lost-data-is-said-to-be-there": Mutation(always(False), hint=5, needs="lose disk most"),
    "drain-rejects-a-good-image": Mutation(
        replace("is_gone or is_unready or a or b", "(not is_gone and is_unready) or a or b"),
        replace("(a, node.changed_at, b, *c, *d)", "(a, node and node.changed_at, b, *c, *d)"),
        hint=63,
        needs="upgrade.*drain",
    ),
    # A faulty image reaches a majority.
    "crash-loop-spreads-an-image": Mutation(returns(True), hint=150, needs="upgrade diverging.*crash again"),
    # Acknowledged messages vanish, or have no effect.
    "empty-cluster-beside-its-backup": Mutation(returns(False), hint=4, needs="lose namespace"),
    "empty-cluster-beside-its-data": Mutation(returns(None), hint=3, needs="delete namespace"),
    "volumes-go-with-the-namespace": Mutation(returns([]), hint=19, needs="delete namespace"),
    "new-claim-gets-an-empty-volume": Mutation(returns([]), hint=19, needs="delete namespace"),
    "retained-reader-loses-its-cursor": Mutation(always(False), hint=34, needs="retire"),
    # Faults that it never had show that the properties of safety can break.
    "restart-ignores-other-members": Mutation(
        replace("_ and successors >= _", "successors > 0"), hint=7, needs="upgrade|restart"
    ),
    "silent-store-counts-as-empty": Mutation(returns(None), hint=140, needs="store down.*lose namespace"),
    "budget-allows-two-drains": Mutation(returns(1), hint=1, needs="renew|drain"),
    "learner-keeps-its-node-from-a-member": Mutation(returns(False), hint=98, needs="learners more"),
    "learner-gets-an-image-on-trial": Mutation(returns(True), hint=8, needs="learners more.*upgrade"),
    "budget-counts-learners": Mutation(
        replace("{label: cluster, _: _}", "{label: cluster}"), hint=35, needs="learners more.*(renew|drain)"
    ),
    "pods-start-before-the-announcement": Mutation(returns(False), hint=2, needs="deploy"),
    "reader-is-deleted-while-a-pod-runs": Mutation(always(False), hint=6, needs="retire"),
    "successor-goes-to-any-zone": Mutation(always(False), hint=896, needs="^settle.*replace.*lose node"),
    "scaling-ignores-zones": Mutation(
        returns([]), hint=38, needs="scale 5, settle, replace, settle, scale 4"
    ),
    "joining-member-has-no-zone": Mutation(
        replace("voters - _", "voters"),
        replace(
            "{member for member, its in zones if is_inside}",
            "{member for member, its in zones if is_inside and member in voters}",
        ),
        hint=168,
        needs="replace",
    ),
    "unknown-zone-counts-as-another": Mutation(always(False), hint=623, needs="relabel"),
    "leader-moves-without-a-pause": Mutation(returns(None), hint=207, needs="elect.*elect"),
    "leader-moves-to-a-cordoned-node": Mutation(
        replace("a and b and c and _ and e", "a and b and c and e"), hint=581, needs="cordon zone"
    ),
    "switchover-asks-nobody": Mutation(returns(False), hint=252, needs="store down, take over, settle"),
    "secondary-keeps-its-old-pods": Mutation(returns(False), hint=60, needs="secondary"),
    "secondary-stays-on-a-deleted-node": Mutation(returns(False), hint=284, needs="renew node"),
    "secondary-has-a-budget": Mutation(always(False, 2), hint=60, needs="secondary"),
}
