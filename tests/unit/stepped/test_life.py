"""The machinery of `make life`: a seed repeats its history, and a failure shrinks."""

import ast
import re
from pathlib import Path

import pytest
from life import oracle, search
from life.planting import mutation, planted
from life.steps import Setting, parse, plan


def history(words, **setting):
    """Return a setting, by default with one replica and no `--previous`, and steps; `#` precedes a step's dice."""
    parts = [word.partition("#") for word in words.split(", ")]
    steps = [parse(word, int(dice or index)) for index, (word, _, dice) in enumerate(parts)]
    return Setting(**{"seed": 1, "replicas": 1, **setting}), steps


HALTING = "deploy:halting, promote:insist"
HALTED = f"{HALTING}, traffic:poison"
ONCE_FAILED = {
    "the active replica is down when a switch in process is repeated after its failure": plan(21718694200184),
    "a first replica does not read the registration of its schemas, which is trimmed": history(
        "traffic", seed=12302209300017, replicas=2, agree=2, is_replayed=True, start="announced"
    ),
    "a canary with --previous directly behind a switch in process": history(
        "deploy:fee, promote:insist, deploy:equal, promote:insist", previous=1
    ),
    "all replicas are lost before they have exported a base": history(
        "traffic, deploy:fee, promote:insist, crash:all", previous=1
    ),
    "the same behind a forced promotion": history(
        "traffic, deploy:fee, force_promote, traffic, crash:all", previous=1
    ),
    "a changed dependency with --previous": history("traffic, deploy:dependency, promote:insist", previous=1),
    "a rollback to a version that was taken over": history(
        f"{HALTED}, deploy:corrected, force_promote, take_over, rollback:insist"
    ),
    "a skip behind a take-over": history(
        f"{HALTED}, deploy:corrected, force_promote, take_over:now, skip:again"
    ),
    "the log is trimmed beyond a halt": history(
        f"traffic, {HALTED}, trim, deploy:corrected, promote:insist", has_store=True
    ),
    "an attribute is dropped": history(
        "deploy:points, promote:insist, traffic, deploy:points, promote:insist", previous=1
    ),
    "new replicas halt before they have sent their outputs": history(
        f"{HALTING}, crash:all, traffic:large, traffic:poison, lose_disk:all, rollback:insist"
    ),
    "a take-over of an epoch without outputs behind its base": history(
        f"{HALTING}, wait, wait, jump, traffic:poison, deploy:corrected, force_promote, take_over", previous=1
    ),
    "a rewind between a forced promotion and its take-over": history(
        f"{HALTED}, deploy:corrected, force_promote, rewind, take_over"
    ),
    "a rewind directly behind a take-over": history(
        f"{HALTED}, deploy:corrected, force_promote, take_over, rewind"
    ),
    "a rewind to code that the replicas of another version run": history(
        "deploy:fee+previous, promote:insist, plan_rollback#2996958622, traffic#4146334114, deploy:fee+recompute, "
        "promote:insist, rewind#1780906464, crash:others#1939163734"
    ),
    "a rollback to a version that has recomputed a log which is trimmed now": history(
        "deploy:fee+recompute, promote:insist, trim, deploy:equal+previous, promote:insist, rollback#1710700230, "
        "deploy:new timer, promote:insist, trim#1290941510, rollback:insist",
        replicas=2,
        agree=2,
        has_small_limits=True,
    ),
    "a version on Kubernetes has no way back": history(
        "deploy:points, promote:insist, traffic, deploy:points, promote:insist", is_kubernetes=True
    ),
    "the operator promotes a version whose standbys prepare their tables": history(
        "traffic, deploy:enum, promote:insist", is_kubernetes=True, has_store=True, has_tables=True
    ),
    "a version with a state of its own takes over": history(
        "traffic, deploy:fee+recompute, promote:insist, crash:active, traffic, rewind, take_over"
    ),
    "a running replica reads the outputs of such a take-over": history(
        "traffic, deploy:fee+recompute, promote:insist, freeze:active, traffic, rewind, take_over, wait",
        is_replayed=True,
    ),
    "a frozen version answers behind its rewind": history(
        "traffic, deploy:fee, force_promote, freeze:active, traffic, rewind, wait, traffic"
    ),
    "a restarted version answers behind its rewind": history(
        "traffic, deploy:fee, force_promote, wait, crash:active, traffic, rewind, kill:all, wait, traffic",
        frames_per_event=(1,),
    ),
    "a version answers between the checks of a rewind and its frame": history(
        "traffic, deploy:fee, force_promote, wait, crash:active, traffic, revive:0.3@-1, rewind, wait"
    ),
    "a forced promotion of replicas that cannot compute the state": history(
        "traffic, deploy:equal, force_promote, deploy:shape, force_promote, traffic, rollback:insist",
        previous=1,
    ),
    "a rewind to a version without replicas, which has continued a state": history(
        "deploy:shape, force_promote, traffic, deploy:fee+recompute, promote:insist, retire, rewind"
    ),
    "such a replica has taken a snapshot without --previous": history(
        "traffic, deploy:shape, force_promote, deploy:fee+recompute, promote:insist, recreate, rewind, "
        "deploy:equal, promote:insist",
        frames_per_event=(1,),
    ),
    "a replica has fetched a snapshot for --previous, and then computes its own state": history(
        "deploy:fee#1219652036, jump#2580351589, force_promote:discarding#2521959086",
        seed=2400239,
        replicas=2,
        has_store=True,
    ),
    "a rollback to an older schema while the old replicas keep their state": history(
        "deploy:schema#3908835444, kill:one@-1#1317248747, promote:insist#3627829322, rollback:insist#898524742",
        seed=2700492,
        replicas=2,
        agree=2,
        previous=1.0,
    ),
    "a rollback behind a switch that is still pending": history(
        "deploy:shape#2985708711, promote:insist, deploy:fee#1584624573, force_promote, rollback#3626936041, wait",
        seed=201046,
        previous=0.5,
        frames_per_event=(1,),
    ),
    "a rollback behind a rewind, while only a copy in --previous has the older code": history(
        "traffic, deploy:fee, force_promote, deploy:fee+recompute, promote:insist, rewind, rollback:insist#1"
    ),
    "a rewind to a version whose log is trimmed": history(
        "traffic, deploy:equal, promote:insist, deploy:fee+recompute, trim, promote:insist, wait#5, "
        "trim, retire, rewind"
    ),
    "a replay of a switch in process behind a rewind": history(
        "traffic, deploy:fee+recompute, promote:insist, rewind, deploy:fee, promote:insist",
        previous=1,
        is_replayed=True,
    ),
    "a replay from a base that has an output which the log lacked": history(
        "deploy:equal#1205372647, traffic#959293156, force_promote:later, trim, wait#2983592987, trim, deploy:shape, "
        "force_promote",
        seed=200451,
        frames_per_event=(None, 1, 2, 5),
        is_replayed=True,
    ),
    "a replay of a rewind to a version that has begun with a transfer": history(
        "deploy:halting#3013528210, promote:insist#2360832230, traffic:poison#4286312381, advice#1551454488, "
        "deploy:fee#1172968770, force_promote#753954812, crash:active#828346210, status#1704573384, "
        "rewind#553811392",
        seed=400325,
        previous=1.0,
        frames_per_event=(None, 1, 2, 5),
        is_replayed=True,
    ),
    "a replay of a rewind to a version that has begun with a frame": history(
        "deploy:fee#1009744889, force_promote#3927069393, wait#2912993055, deploy:fee#364663213, "
        "force_promote#3882137560, crash:active#2398434862, traffic#2810155028, rewind#1594890660",
        seed=400408,
        replicas=2,
        is_replayed=True,
    ),
    "a switch ends between the checks of a rewind and its frame": history(
        "deploy:fee#2353515282, recreate#3616575103, force_promote#4077043333, crash:active#965469128, "
        "traffic#4252289687, revive:0.3@-1#772662363, rewind#1862460877",
        seed=500019,
        replicas=2,
        has_store=True,
        frames_per_event=(1,),
        is_replayed=True,
    ),
    "a canary of a third version has halted during a take-over": history(
        "traffic#2938603586, rollback:insist#4129726775, deploy:fee#2531216185, force_promote#1041291555, "
        "deploy:fee#3236780544, crash:one@2#1253380752, force_promote#3436927797, crash:active#1339676927, "
        "rewind#1662331276",
        seed=500127,
        previous=1.0,
        is_replayed=True,
    ),
    "the status between a switch by a frame and the end of the epoch": history(
        "deploy:shape#1945493371, freeze:active@-1#3918088951, promote:insist#1500627287, trim#4079342744, "
        "rollback#3092821645, deploy:fee#1694842066, recreate#373295514, promote:insist#2758115960, "
        "deploy:fee#2242638445, restart_node#2862006909, force_promote#3266442656, crash:active#1874914937, "
        "status#1080104561",
        seed=701628,
        previous=0.5,
        frames_per_event=(1,),
        is_replayed=True,
    ),
    "the input at which other code fails is refused": history(
        "cut#1336787037, traffic#1966534773, patch#2130915854",
        seed=800791,
        frames_per_event=(1,),
    ),
    "only the copy in --previous can return, once a timer has run": history(
        "deploy:new timer#1697882405, lose_disk:active@-1#2898478761, promote:insist#711500178, "
        "traffic:timer#1874004582, rollback:insist#4202432463",
        seed=804787,
        previous=1.0,
        frames_per_event=(1,),
        has_small_limits=True,
        is_replayed=True,
    ),
    "a forced promotion before the replicas with --previous have reported": history(
        "traffic, deploy:fee, force_promote:unseen, traffic, crash:active, rewind"
    ),
    "the same, and it discards the state": history("traffic, deploy:fee, force_promote:discarding, traffic"),
    "a canary whose --previous needs log that is trimmed": history(
        "trim#2088236468, deploy:halting#382850714, promote:insist#510448493, traffic:poison#2962724986, "
        "rollback:insist#2309572926, deploy:halting#890223980, promote:insist#339923016, traffic:poison#3939869533, "
        "trim#3587556969, deploy:corrected#3459542743, promote:insist#3480853623",
        seed=2102228,
        previous=1.0,
        frames_per_event=(None, 1, 2, 5),
    ),
    "a rollback to replicas of which one has kept its state": history(
        "deploy:shape+recompute#3730385694, promote:insist#130658507, rollback:insist#1975582422, "
        "deploy:equal+recompute#1569112135, retire#3394805579, kill:one@2#3607204673, promote:insist#1106477676, "
        "rollback:insist#729451293",
        seed=2001444,
        replicas=2,
        agree=2,
        has_store=True,
        frames_per_event=(1,),
        has_small_limits=True,
    ),
}
"""Histories that have found faults. They are kept as steps, because a seed changes with `steps.py`."""


@pytest.mark.parametrize("name", ONCE_FAILED)
def test_a_history_that_once_failed(name):
    outcome = search.play_steps(*ONCE_FAILED[name])
    assert not outcome.broken, f"{outcome.story}\n{outcome.text}"


@pytest.mark.parametrize("ambush", ["lose_disk:all@-1", "lose_disk:others@1#0"])
def test_replicas_that_restart_during_a_rollback_do_not_delay_it(ambush):
    # New replicas of version 2 must not register the schema that the switch has lowered. Those of version 1 have
    # missed the request for the rehearsal.
    outcome = search.play_steps(*history(f"deploy:schema, promote:insist, {ambush}, rollback"), tells=True)
    assert not outcome.broken and "now: lose disk" in outcome.story
    ordered = outcome.story.partition("$ sequencer service rollback")[2].partition("the end: advice")[0]
    assert re.search(r"converted epoch=3 .*version=1 ", ordered) and "(exit code" not in ordered, ordered


@pytest.mark.parametrize(
    ("fault", "setting"),
    [
        ("kill:active", {}),
        ("lose_disk:active", {}),
        ("lose_disk:active", {"has_store": True}),
        ("retire, lose_disk:active", {}),
        ("lose_disk:active, wait, rewind", {}),
        ("retire, lose_disk:active, wait, rewind", {}),
        ("wait, crash:active", {}),
    ],
)
def test_a_recomputed_state_whose_log_is_gone_needs_consent_and_has_a_way_back(fault, setting):
    has_store = "has_store" in setting
    # The first trim only ends a segment, which the base of version 2 then releases.
    words = f"trim, deploy:equal, promote:insist, deploy:fee+recompute, trim, promote:insist, {fault}"
    outcome = search.play_steps(*history(words, **setting), tells=True)
    assert not outcome.broken, f"{outcome.story}\n{outcome.text}"
    assert bool(outcome.counts["advised: a loss"]) == (not has_store)
    is_lost = not (has_store or fault.startswith("wait"))
    assert ("$ sequencer service rewind" in outcome.story) == is_lost, outcome.story
    # The status advises a rewind unless one has begun, and the take-over that finishes it.
    advised = outcome.story.partition("the end: advice")[2]
    assert ("$ sequencer service rewind" in advised) == (is_lost and not fault.endswith("rewind")), advised
    assert ("$ sequencer service take-over" in advised) == is_lost, advised


def test_the_status_advises_no_take_over_before_the_log_has_reached_the_switch():
    steps = history("deploy:equal, force_promote:later, crash:active, status")
    outcome = search.play_steps(*steps, tells=True)
    assert not outcome.broken and '"state":"down"' in outcome.story
    assert "take-over" not in outcome.story.partition("the end: advice")[0]


def test_a_rollback_inside_the_process_takes_objects_of_a_class_that_both_versions_define():
    words = (
        "traffic, deploy:shape, promote:insist, jump, deploy:shape, promote:insist, retire, wait, rollback"
    )
    outcome = search.play_steps(*history(words, previous=1), tells=True)
    assert not outcome.broken and "converted epoch=4 version=2 runner=3" in outcome.story, outcome.story


@pytest.mark.parametrize("is_kubernetes", [False, True])
def test_the_same_seed_gives_the_same_log(is_kubernetes):
    seed = next(one for one in range(1, 200) if plan(one)[0].is_kubernetes == is_kubernetes)
    first, again = search.play(seed), search.play(seed)
    assert (first.broken, first.log) == ("", again.log)
    assert first.counts["outputs"] > 0


def test_a_failing_history_shrinks_to_a_story_that_fails_in_the_same_way():
    name = "expectation-hides-long-text"
    with planted(name):
        found = search.play(mutation(name).hint)
        short = search.shrink(found, tries=6)
        assert short.broken == found.broken == search.play(short.seed, short.kept).broken != ""
    assert len(short.kept) < len(found.kept)
    assert "deploy wrong long text" in short.story and "$ " in short.story
    assert search.play(short.seed, short.kept).broken == ""


def test_the_oracle_imports_nothing_of_the_product():
    for path in (Path(oracle.__file__), Path(oracle.__file__).with_name("releases.py")):
        imports = [
            one for one in ast.parse(path.read_text()).body if isinstance(one, ast.Import | ast.ImportFrom)
        ]
        assert not any("sequencer" in ast.unparse(one) for one in imports)


def test_a_replay_agrees_after_a_rollback_between_two_versions_that_halt_at_one_message():
    outcome = search.play(9587151000163)
    assert not outcome.broken, f"{outcome.story}\n{outcome.text}"


def test_a_replica_reads_again_as_soon_as_a_restarted_node_leads():
    outcome = search.play(3294409000138, (2, 3, 8, 11, 12, 13, 14, 15, 16, 18), tells=True)
    assert not outcome.broken, f"{outcome.story}\n{outcome.text}"
