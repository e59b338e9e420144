//! Simulates a node's log under a local reader.
//!
//! In: seeded histories of appends, commits, truncations, trims with reuse of segments, installed snapshots and restarts. Files, sockets and shared memory
//! are real. Checked: the reader gets only committed bytes, and gets all of them unless they were trimmed. Two planted bugs show that the check can fail.

use crate::common::*;
use sequencer_storage::local_readers::{SharedLog, Tail, TailRequest};
use sequencer_storage::{Durability, FileDisk, Log, SplitMix64};
use sequencer_wire::{LogEnd, Position, Term};
use tempfile::TempDir;

#[derive(Debug, Clone, Copy, PartialEq)]
enum Bug {
    ShareUncommittedEnd,
    HideStart,
}

fn token() -> u64 {
    use std::hash::BuildHasher;
    std::hash::RandomState::new().hash_one(0)
}

fn attach(shared: &SharedLog) -> Tail {
    let (token, directory) = shared.offer();
    let request = TailRequest::send(token, None, directory.as_ref()).unwrap();
    assert!(!shared.accept());
    request.receive().unwrap()
}

fn open(directory: &TempDir) -> (Log<FileDisk>, SharedLog) {
    let (log, _) = Log::open(FileDisk::open(directory.path()).unwrap(), options(Durability::Memory)).unwrap();
    (log, SharedLog::create(directory.path(), token(), None).unwrap())
}

/// Returns the number of bytes that the reader got, or the broken rule.
fn simulate(seed: u64, bug: Option<Bug>) -> Result<usize, String> {
    let mut rng = SplitMix64::new(seed);
    let directory = tempfile::tempdir_in("/dev/shm").unwrap();
    Log::format(&mut FileDisk::open(directory.path()).unwrap(), &options(Durability::Memory), UUID).unwrap();
    let (mut log, mut shared) = open(&directory);
    let mut term = Term(1);
    let mut history = new_term(Position::START, Term::NONE, term);
    log.append(&[&history]).unwrap();
    let mut commit = log.log_end();
    let (mut tail, mut reader, mut read_bytes) = (attach(&shared), commit, 0);
    let mut is_attached = true;
    for _ in 0..200 {
        let mut frames = Vec::new();
        match rng.below(20) {
            0..=8 => {
                frames = messages(log.end(), term, 1 + rng.below(8) as usize, rng.below(900) as usize, 1)
            }
            9..=13 => commit = log.log_end(),
            14 | 15 => {
                log.cut(commit.position).unwrap();
                history.truncate(commit.position.0 as usize);
                term = Term(term.0 + 1);
                frames = new_term(commit.position, commit.term, term);
            }
            16 | 17 if log.snapshot().is_none_or(|newest| newest.end.position < commit.position) => {
                log.save_snapshot(commit, &snapshot_bytes(commit)).unwrap();
                log.trim(commit.position).unwrap();
            }
            18 => {
                // Another leader has committed other frames than those that this node has after its commit position.
                history.truncate(commit.position.0 as usize);
                term = Term(term.0 + 1);
                commit = LogEnd { term, position: log.end().advanced(800) };
                history.resize(commit.position.0 as usize, 0);
                log.install(commit, &snapshot_bytes(commit)).unwrap();
            }
            19 => {
                drop(log);
                (log, shared) = open(&directory);
                is_attached = false;
            }
            _ => {}
        }
        if !frames.is_empty() {
            log.append(&[&frames]).unwrap();
            history.extend(frames);
        }
        log.maintain().unwrap();
        let start = if bug == Some(Bug::HideStart) { Position::START } else { log.start() };
        shared.publish(
            start,
            if bug == Some(Bug::ShareUncommittedEnd) { log.end() } else { commit.position },
            true,
        );
        while reader.position < tail.end() && rng.below(3) > 0 {
            let at = reader.position;
            match tail.read(at, reader.term, rng.below(6000) as usize) {
                Some((frames, term)) => {
                    reader = LogEnd { term, position: at.advanced(frames.len() as u64) };
                    if reader.position > commit.position || !history[at.0 as usize..].starts_with(frames) {
                        return Err(format!("the frames at {at} are not committed"));
                    }
                    read_bytes += frames.len();
                }
                None if at < log.start() => reader = commit,
                None => return Err(format!("the frame at {at} cannot be read")),
            }
        }
        if !is_attached && rng.below(8) == 0 {
            (tail, is_attached) = (attach(&shared), true);
        }
    }
    Ok(read_bytes)
}

#[test]
fn a_reader_gets_exactly_the_committed_log() {
    let read = |seed| simulate(seed, None).unwrap_or_else(|rule| panic!("seed {seed}: {rule}"));
    assert!((0..200).map(read).sum::<usize>() > 200 * SEGMENT as usize);
}

#[test]
fn the_simulation_finds_planted_bugs() {
    for bug in [Bug::ShareUncommittedEnd, Bug::HideStart] {
        let found = (0..200).find_map(|seed| simulate(seed, Some(bug)).err());
        assert!(found.is_some_and(|rule| rule.ends_with("are not committed")), "{bug:?}");
    }
}

#[test]
fn a_reader_refuses_the_socket_or_the_directory_of_another_node() {
    let (own, other, token) = (TempDir::new().unwrap(), TempDir::new().unwrap(), token());
    let socket = own.path().join("readers");
    let shared = SharedLog::create(own.path(), token, Some(&socket)).unwrap();
    for (token, directory, is_right) in [(token, &own, true), (!token, &own, false), (token, &other, false)] {
        let request = TailRequest::send(token, Some(&socket), directory.path()).unwrap();
        shared.accept();
        assert_eq!(request.receive().is_ok(), is_right);
    }
}

#[test]
fn each_new_end_wakes_a_reader_which_cannot_disturb_the_signal() {
    use rustix::event::{Timespec, epoll};
    let directory = TempDir::new().unwrap();
    let mut shared = SharedLog::create(directory.path(), token(), None).unwrap();
    let (tail, poll) = (attach(&shared), epoll::create(epoll::CreateFlags::CLOEXEC).unwrap());
    assert!(rustix::io::write(&tail, &(u64::MAX - 1).to_ne_bytes()).is_err());
    epoll::add(&poll, &tail, epoll::EventData::new_u64(0), epoll::EventFlags::IN | epoll::EventFlags::ET)
        .unwrap();
    let wakes = || {
        epoll::wait(&poll, &mut [std::mem::MaybeUninit::uninit()], Some(&Timespec::default()))
            .unwrap()
            .0
            .len()
    };
    for end in [8, 16, 24] {
        shared.publish(Position::START, Position(end), true);
        assert_eq!((wakes(), wakes()), (1, 0));
    }
}
