//! Command line of the simulator; `make sim`, `make sim-mutations` and `make replay` call it.

use std::io::{BufWriter, Write, stdout};
use std::process::ExitCode;

use clap::{Args, Parser, Subcommand};
use sequencer_sim::{Trace, TraceFormat, Which, print_report, run_seed, run_seeds};

/// Simulates whole clusters, and checks that they never violate a rule.
#[derive(Parser)]
#[command(version)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Runs many seeds. The exit status is 1 if one violates a rule.
    Run {
        /// Number of seeds.
        #[arg(long, default_value_t = 200)]
        seeds: u64,
        /// World to simulate.
        #[arg(long, value_enum, default_value_t = Which::Messages)]
        world: Which,
        #[command(flatten)]
        common: Common,
    },
    /// Runs one seed, and prints its events as text.
    Replay {
        /// The seed.
        #[arg(long)]
        seed: u64,
        /// World to simulate.
        #[arg(long, value_enum, default_value_t = Which::Messages)]
        world: Which,
        /// Print every event.
        #[arg(long, conflicts_with = "story")]
        trace: bool,
        /// Print only starts, crashes, leader changes, truncations and faults.
        #[arg(long)]
        story: bool,
        /// Enable a known bug (needs the feature `mutations`).
        #[arg(long)]
        bug: Option<String>,
    },
    /// Runs one seed, and prints every event for another program.
    Trace {
        /// The seed.
        #[arg(long)]
        seed: u64,
        /// Print JSON Lines, the only format.
        #[arg(long, required = true)]
        json: bool,
        /// Simulate no membership changes and no trims, for a checker that knows only consensus.
        #[arg(long)]
        plain: bool,
        /// Enable a known bug (needs the feature `mutations`).
        #[arg(long)]
        bug: Option<String>,
    },
    /// Enables each known bug in turn. The exit status is 1 if one is not found.
    #[cfg(feature = "mutations")]
    Mutations {
        /// Maximum number of seeds for each bug.
        #[arg(long, default_value_t = 5000)]
        bound: u64,
        /// Begin with a seed that found the bug before, if its search is long.
        #[arg(long)]
        hints: bool,
        /// Only this bug.
        #[arg(long)]
        bug: Option<sequencer_wire::mutations::Bug>,
        #[command(flatten)]
        common: Common,
    },
}

#[derive(Args)]
struct Common {
    /// The first seed.
    #[arg(long, default_value_t = 1)]
    first: u64,
    /// Number of threads; by default, one per CPU core.
    #[arg(long)]
    jobs: Option<usize>,
}

impl Common {
    fn jobs(&self) -> usize {
        self.jobs.unwrap_or_else(|| std::thread::available_parallelism().map_or(1, Into::into))
    }
}

fn main() -> ExitCode {
    match Cli::parse().command {
        Command::Run { seeds, world, common } => {
            // A panic is reported as a violation with its seed, so its own message is suppressed.
            std::panic::set_hook(Box::new(|_| {}));
            println!("seeds {} to {}", common.first, common.first + seeds.saturating_sub(1));
            let totals = run_seeds(world, common.first, seeds, common.jobs(), false, || {});
            print_report(world, &totals);
            exit(totals.failures.is_empty())
        }
        Command::Replay { seed, world, trace, story, bug } => {
            let format = if trace { Some(TraceFormat::Text) } else { story.then_some(TraceFormat::Story) };
            replay(world, seed, format, bug.as_deref())
        }
        Command::Trace { seed, json: _, plain, bug } => {
            let world = if plain { Which::Plain } else { Which::Messages };
            replay(world, seed, Some(TraceFormat::Json), bug.as_deref())
        }
        #[cfg(feature = "mutations")]
        Command::Mutations { bound, hints, bug, common } => mutations(bound, hints, bug, &common),
    }
}

fn exit(is_good: bool) -> ExitCode {
    if is_good { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn replay(world: Which, seed: u64, format: Option<TraceFormat>, bug: Option<&str>) -> ExitCode {
    if let Err(reason) = switch_on(bug) {
        eprintln!("sequencer-sim: {reason}");
        return ExitCode::from(2);
    }
    let trace =
        format.map_or_else(Trace::off, |format| Trace::to(format, Box::new(BufWriter::new(stdout()))));
    let outcome = run_seed(world, seed, trace);
    let is_json = format == Some(TraceFormat::Json);
    match &outcome.violation {
        Some(violation) => eprintln!("seed {seed} violates a rule: {violation}"),
        None if is_json => {}
        None => {
            let counts = outcome.stats.iter().map(|(name, count)| format!("  {count:>12}  {name}\n"));
            let report = counts.collect::<String>() + &format!("seed {seed}: no rule was violated\n");
            // A reader may have closed the pipe early.
            let _ = stdout().write_all(report.as_bytes());
        }
    }
    exit(outcome.violation.is_none())
}

#[cfg(feature = "mutations")]
fn switch_on(bug: Option<&str>) -> Result<(), String> {
    let bug = bug.map(str::parse).transpose().map_err(|error| format!("{error}"))?;
    sequencer_wire::mutations::activate(bug);
    Ok(())
}

#[cfg(not(feature = "mutations"))]
fn switch_on(bug: Option<&str>) -> Result<(), String> {
    bug.map_or(Ok(()), |name| {
        Err(format!("the bug {name} cannot be enabled: build with --features mutations"))
    })
}

#[cfg(feature = "mutations")]
fn mutations(
    bound: u64,
    hints: bool,
    bug: Option<sequencer_wire::mutations::Bug>,
    common: &Common,
) -> ExitCode {
    use sequencer_sim::{run_mutation, run_mutation_with_hint};
    use sequencer_wire::mutations::Bug;

    std::panic::set_hook(Box::new(|_| {}));
    let bugs = bug.map_or_else(|| Bug::ALL.to_vec(), |bug| vec![bug]);
    let search = if hints { run_mutation_with_hint } else { run_mutation };
    let mut missed = Vec::new();
    for bug in &bugs {
        let outcome = search(*bug, common.first, bound, common.jobs());
        match &outcome.found {
            Some((seed, violation)) => {
                println!(
                    "{:<30} found after {:>4} seeds, by seed {seed}: {violation}",
                    bug.name(),
                    outcome.seeds
                );
            }
            None => {
                println!("{:<30} NOT FOUND in {} seeds", bug.name(), outcome.seeds);
                missed.push(bug.name());
            }
        }
    }
    println!(
        "{} of {} known bugs found, with at most {bound} seeds each",
        bugs.len() - missed.len(),
        bugs.len()
    );
    exit(missed.is_empty())
}
