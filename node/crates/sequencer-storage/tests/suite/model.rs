//! Random series of steps on the simulated disk, compared with the reference model in `common/model.rs`. Real: the whole log. Simulated: the disk. A failing
//! series is reduced to a short one.

use crate::common::model::{Model, STEP_KINDS, Step};
use proptest::prelude::*;
use sequencer_storage::{Durability, SplitMix64};

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let step = (0..STEP_KINDS, any::<u64>()).prop_map(|(kind, seed)| Step { kind, seed });
    prop::collection::vec(step, 1..80)
}

fn run(seed: u64, durability: Durability, flips: bool, steps: &[Step]) -> Result<(), TestCaseError> {
    let mut model = Model::new(seed, durability, flips);
    for step in steps {
        model.step(*step).map_err(TestCaseError::fail)?;
    }
    // Every series ends with a crash.
    if !model.refused {
        model.crash(durability == Durability::Fsync).map_err(TestCaseError::fail)?;
    }
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 3000, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn synced_logs_keep_what_they_acknowledged(seed: u64, steps in steps()) {
        run(seed, Durability::Fsync, false, &steps)?;
    }

    #[test]
    fn flipped_bits_never_lose_an_acknowledgement_silently(seed: u64, steps in steps()) {
        run(seed, Durability::Fsync, true, &steps)?;
    }

    #[test]
    fn logs_in_memory_survive_the_process(seed: u64, steps in steps()) {
        run(seed, Durability::Memory, false, &steps)?;
    }

    #[test]
    fn flipped_bits_in_memory_logs_are_noticed(seed: u64, steps in steps()) {
        run(seed, Durability::Memory, true, &steps)?;
    }
}

/// The tests above prove little unless they reach the difficult cases.
#[test]
fn the_steps_reach_the_hard_cases() {
    let mut rng = SplitMix64::new(3);
    let (mut torn, mut lost, mut directory, mut not_clean) = (0, 0, 0, 0);
    for seed in 0..200 {
        let mut model = Model::new(seed, Durability::Fsync, true);
        for _ in 0..80 {
            model.step(Step { kind: rng.below(u64::from(STEP_KINDS)) as u8, seed: rng.next_u64() }).unwrap();
        }
        let counters = model.disk.counters();
        torn += counters.torn_writes;
        lost += counters.lost_sectors;
        directory += counters.lost_directory_operations;
        not_clean += model.not_clean;
    }
    assert!(
        torn > 100 && lost > 1000 && directory > 50 && not_clean > 50,
        "{torn} {lost} {directory} {not_clean}"
    );
}

/// Logs with many segments and snapshots, of which an opening reads only a part.
#[test]
fn long_logs_are_opened_at_their_snapshots() {
    let (mut partial, mut found_later) = (0, 0);
    for seed in 0..150 {
        let mut rng = SplitMix64::new(seed);
        let mut model = Model::new(seed, Durability::Fsync, seed % 2 == 0);
        let mut step = |kind: u64| {
            let step = Step { kind: kind as u8, seed: rng.next_u64() };
            model.step(step).unwrap_or_else(|error| panic!("seed {seed}, {step:?}: {error}"));
            rng.below(u64::from(STEP_KINDS))
        };
        let mut next = 0;
        for _ in 0..4 {
            (0..25).for_each(|_| next = step(0));
            // Make everything durable, and save a snapshot.
            step(61);
            step(100);
        }
        (0..40).for_each(|_| next = step(next));
        partial += model.partial.get();
        found_later += model.found_later.get();
    }
    assert!(
        partial > 200 && found_later > 5,
        "{partial} openings in part, damage found later: {found_later}"
    );
}

/// A long run on demand, up to hours: `MODEL_SEEDS=1000000 cargo test --release -p sequencer-storage --test suite model -- --ignored`.
#[test]
#[ignore = "long; asks for a number of seeds"]
fn many_seeds() {
    let seeds =
        std::env::var("MODEL_SEEDS").map_or(20_000, |seeds| seeds.parse().expect("a number of seeds"));
    for seed in 0..seeds {
        let mut rng = SplitMix64::new(seed);
        let durability = if rng.below(4) == 0 { Durability::Memory } else { Durability::Fsync };
        let flips = rng.coin();
        let steps = |rng: &mut SplitMix64| Step {
            kind: rng.below(u64::from(STEP_KINDS)) as u8,
            seed: rng.next_u64(),
        };
        let steps: Vec<Step> = (0..rng.below(200)).map(|_| steps(&mut rng)).collect();
        run(seed, durability, flips, &steps).unwrap_or_else(|error| panic!("seed {seed}: {error}"));
    }
}

/// An interrupted installation leaves a snapshot that lies behind the synced position. Then a bit of the log flips.
#[test]
fn snapshots_of_interrupted_installations_hide_no_damage() {
    let steps = [
        (0, 7968605499813972541),
        (35, 0),
        (96, 0),
        (89, 3532926150859868500),
        (0, 18351255184917391157),
        (0, 14637155593175089124),
        (107, 6756858195151669365),
        (93, 12495794980489588034),
        (0, 0),
        (0, 0),
        (0, 0),
    ];
    run(0, Durability::Fsync, true, &steps.map(|(kind, seed)| Step { kind, seed })).unwrap();
}

/// A damaged log is replaced by a snapshot behind the damage, and the call is interrupted.
#[test]
fn known_damage_is_read_again_although_a_snapshot_lies_behind_it() {
    let steps = [
        (6, 5982628264080517169),
        (28, 12989666557343930851),
        (34, 859571764761925012),
        (70, 4454116842282187417),
        (6, 9259222312156061587),
        (66, 5013621971255240),
        (95, 6349523873723195298),
        (19, 3110520152683616099),
        (6, 13448510440337078157),
        (86, 6522310874669145693),
        (86, 896253865579736803),
        (109, 2158725199848268589),
    ];
    let mut model = Model::new(2385, Durability::Fsync, true);
    for (kind, seed) in steps {
        model.step(Step { kind, seed }).unwrap();
    }
    assert!(model.not_clean > 2, "the log is damaged, and stays so");
    assert_eq!(model.found_later.get(), 0, "no opening began behind the damage");
}

/// A bit of a segment's header flips after the opening, and before the verification reaches it.
#[test]
fn a_header_that_is_damaged_behind_the_opening_is_reported() {
    let steps = [
        (0, 2260000527267601808),
        (0, 4286244168262415435),
        (89, 7811591534029115276),
        (0, 2042159983117650888),
        (0, 2552058),
        (0, 6470108009026700772),
        (100, 11779892492415950497),
        (100, 4215586048758176909),
        (81, 79662069194378274),
        (0, 0),
        (96, 0),
        (93, 5267438746608692212),
        (96, 0),
    ];
    let mut model = Model::new(2522707870826522842, Durability::Fsync, true);
    for (kind, seed) in steps {
        model.step(Step { kind, seed }).unwrap();
    }
    assert!(model.refused || model.not_clean > 0, "the next opening knows of the damage");
}
