"""Faults that backups once had, planted again by `life.planting`. The histories must find each one."""

from life.planting import Mutation, always, borrow, insert, omit, replace, returns

MUTATIONS = {
    # A restore gives less than it says.
    "restore-stops-at-a-gap": Mutation(always(False), always(False), hint=-1),
    "lost-link-is-not-missed": Mutation(always(True), hint=9),
    "time-before-the-log-restores-nothing": Mutation(always(False), hint=-2),
    "later-snapshot-of-an-ancestor-is-loaded": Mutation(
        replace("position if _ else _", "position"), hint=-15
    ),
    "two-restores-get-the-same-positions": Mutation(replace("_([end, *_])", "end"), always(False), hint=-8),
    "publishers-are-not-told": Mutation(
        replace(
            "restored(start, a=is_copy, ancestor=_, b=is_drill)",
            "restored(start, a=is_copy, ancestor=None, b=is_drill)",
        ),
        hint=-20,
    ),
    # A replacement is no fence.
    "replacement-does-not-wait": Mutation(returns(True), hint=-9),
    "first-store-hides-the-replacement": Mutation(
        borrow("stores[_] = _"), insert("read(next(iter(stores)), cluster)", "read(_, cluster)"), hint=-10
    ),
    "record-of-a-skipped-store-counts-once": Mutation(replace("record(by, _)", "record(by, 0)"), hint=-43),
    "unfinished-replacement-blocks-the-next": Mutation(always(None), hint=15),
    "reopened-cluster-closes-again": Mutation(returns(None), hint=-12),
    "finished-replacement-is-withdrawn": Mutation(returns(None), hint=-46),
    # A site returns.
    "fence-ignores-the-replacement": Mutation(always(None), hint=-44),
    "replacement-outruns-the-fence": Mutation(omit(), hint=-44),
    "silent-store-lifts-the-fence": Mutation(always(False), hint=-45),
    "skipped-store-keeps-a-site-fenced": Mutation(always(True), hint=-36),
    "returning-store-misses-the-replacement": Mutation(returns(None), hint=-37),
    "returning-store-misses-the-origin": Mutation(returns(None), hint=-37),
    "returning-store-misses-the-old-log": Mutation(returns(None), hint=-36),
    "replica-needs-the-lost-store": Mutation(always(True), hint=-37),
    "open-cluster-has-lost-no-more": Mutation(returns(True), hint=-37),
    # The archiver loses log, or stops.
    "stores-share-one-hold": Mutation(returns("s3://all"), hint=-4),
    "release-frees-nothing": Mutation(
        replace("encode(_, store=name)", "encode('store_added', store=name)"), hint=-17
    ),
    "commit-stands-still-in-an-outage": Mutation(replace("0 if _ else _", "0"), hint=-5),
    "damaged-part-ends-the-copy": Mutation(insert("raise"), hint=-13),
    "two-histories-share-a-folder": Mutation(
        borrow("position, unstored, ended = _, empty(_, delay), None"),
        borrow("forget()"),
        insert(
            "forget(); ended = None; position = commit(); unstored = empty(position, delay); return",
            "commit()",
        ),
        hint=-14,
    ),
    "trim-trusts-the-hold": Mutation(always(True), hint=-49),
    "busy-copy-never-finds-a-state": Mutation(returns(False), hint=4),
    "parts-are-never-merged": Mutation(returns(False), hint=-7),
    "restored-cluster-keeps-merged-parts": Mutation(always(False), hint=-23),
    # A state of lost log goes on.
    "lost-log-stays-behind-a-gap": Mutation(returns(None), hint=-47),
    "stored-snapshot-of-lost-log-is-loaded": Mutation(returns(None), hint=-100),
    "own-snapshot-of-lost-log-is-loaded": Mutation(returns(None), hint=-27),
    "replica-runs-on-in-another-log": Mutation(returns(None), hint=-28),
    # A replica does not come back.
    "archive-is-opened-at-position-0": Mutation(
        replace("bridge(start, position(_))", "bridge(start, position(0))"), hint=170
    ),
    "new-service-reads-the-whole-archive": Mutation(always(True), hint=-18),
    "replica-waits-before-each-part": Mutation(always(False, 2), hint=-6),
    "gateway-and-service-share-snapshots": Mutation(returns(False), hint=-22),
    # A check misses the fault.
    "damaged-log-stays-needed": Mutation(always(False), hint=-34),
    "old-log-is-never-read": Mutation(returns(None), hint=-50),
    "disks-are-wiped-before-the-stores-have-the-log": Mutation(always(True, 3), returns(True), hint=-29),
    "open-cluster-is-wiped": Mutation(returns(True), hint=-33),
    "backup-with-a-hole-is-ready": Mutation(
        returns(""), always(True), replace("result(_, time)", "result('', time)"), hint=-30
    ),
    "damaged-origin-is-believed": Mutation(
        replace(
            "return decode(create(name, _(origin)), store, cluster)",
            "import msgspec; return decode(create(name, msgspec.json.encode(origin)), store, cluster)",
        ),
        hint=-31,
    ),
    "damaged-record-keeps-a-cluster-closed": Mutation(insert("raise"), hint=-32),
    "verify-reads-only-snapshots": Mutation(
        returns([]),
        replace(
            "check(a=cluster, b=store, error=_, warning=_, c=_, d=last)",
            "check(a=cluster, b=store, error=None, warning=None, d=last)",
        ),
        hint=-16,
    ),
    "replica-without-a-key-stores-plain-text": Mutation(returns(None), hint=-24),
    "damaged-manifest-cannot-be-deleted": Mutation(
        borrow("read(_, _)"), insert("read(position, version)", "_(position, version)"), hint=-21
    ),
    "secondary-closes-its-primary": Mutation(
        borrow("close"), replace("_(store, source, by=own)", "close(store, source, by=own)"), hint=-39
    ),
    "secondary-keeps-its-last-result": Mutation(omit(), hint=-41),
    "secondary-trusts-listings": Mutation(omit(), hint=-42),
}
