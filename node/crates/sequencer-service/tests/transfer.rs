//! Transfers of state between two versions of a state machine in Rust, whose states have different layouts.
//!
//! Checked: conversion in both directions, losses, timers, invariants, and what kernels do with the records of a switch that they read.

use sequencer_service::{
    BadState, Context, Failure, Handled, Invariant, Kernel, KernelSettings, Message, Schema, StateMachine,
    Timer, TransferError, Undecodable,
};
use sequencer_wire::{Converted, FrameFields, FrameKind, Position, Record, Term, encode_frame, frame_bytes};

const SERVICE: u32 = 9;
const DEPOSIT: Schema = Schema { id: 1, version: 1 };
/// Deposits that version 2 holds back, that set a timer which only it knows, and that break its invariant.
const HELD: u8 = 100;
const REMINDED: u8 = 101;
const TOO_MUCH: u8 = 250;

/// Version 1 saves only `cents`.
#[derive(Debug, Default, PartialEq)]
struct Till<const VERSION: u32> {
    cents: u8,
    held: u8,
}

impl<const VERSION: u32> StateMachine for Till<VERSION> {
    const NAME: &'static str = "Till";
    const HANDLES: &'static [Handled] = &[Handled::only(DEPOSIT)];
    const INVARIANTS: &'static [Invariant<Self>] = &[("is_small", |till| till.cents < TOO_MUCH)];
    const STATE_FORMAT: u32 = VERSION;
    type Input<'a> = u8;

    fn new() -> Self {
        Self::default()
    }

    fn decode<'a>(message: &Message<'a>) -> Result<u8, Undecodable> {
        Ok(message.payload[0])
    }

    fn handle(&mut self, cents: u8, ctx: &mut Context<'_>) -> Result<(), Failure> {
        *(if VERSION == 2 && cents == HELD { &mut self.held } else { &mut self.cents }) += cents;
        ctx.schedule(if VERSION == 2 && cents == REMINDED { 2 } else { 1 }, u64::MAX - 1, &[]);
        ctx.emit(Schema { id: 2, version: 1 }, &[self.cents]);
        Ok(())
    }

    fn save(&self, into: &mut Vec<u8>) {
        into.extend(&[self.cents, self.held][..VERSION as usize]);
    }

    fn load(state: &[u8]) -> Result<Self, BadState> {
        match (VERSION, state) {
            (1, &[cents]) => Ok(Self { cents, held: 0 }),
            (2, &[cents, held]) => Ok(Self { cents, held }),
            _ => Err(BadState("wrong length".to_owned())),
        }
    }

    fn load_from(_: u64, state: &[u8]) -> Result<Self, BadState> {
        Till::<1>::load(state).map(|old| Self { cents: old.cents, held: 0 })
    }

    fn save_for(&self, _: u64, into: &mut Vec<u8>) -> Result<(), BadState> {
        into.push(self.cents);
        Ok(())
    }

    fn check_timer(timer: &Timer) -> Result<(), Undecodable> {
        if timer.kind <= VERSION { Ok(()) } else { Err(Undecodable("unknown kind".to_owned())) }
    }
}

fn apply<M: StateMachine>(kernel: &mut Kernel<M>, kind: FrameKind, epoch: u32, payload: &[u8]) {
    let schema = if kind == FrameKind::Message { DEPOSIT } else { Schema { id: 0, version: 0 } };
    let fields = FrameFields {
        kind,
        flags: 0,
        source_id: SERVICE,
        source_sequence: 0,
        timestamp_ns: 1,
        cause: Position(0),
        schema_id: schema.id,
        schema_version: schema.version,
        epoch,
    };
    let (at, mut frame) = (kernel.position(), vec![0; frame_bytes(payload.len())]);
    encode_frame(&mut frame, Position(at), Term(1), &fields, payload).expect("it fits");
    kernel.apply(&frame, at).expect("no input fails");
}

fn deposit<M: StateMachine>(kernel: &mut Kernel<M>, cents: u8) {
    apply(kernel, FrameKind::Message, 1, &[cents]);
}

fn read_converted<M: StateMachine>(kernel: &mut Kernel<M>, epoch: u32, version: u64) {
    let record = Converted { request: Position(8), epoch, version, start: Position(8), digest: 1 };
    apply(kernel, FrameKind::ClusterVersion, 0, &Record::Converted(record).encode().body);
}

fn first(cents: u8) -> Kernel<Till<1>> {
    let registration = [1, 0, 0, 1 | 8 << 16, u64::from_le_bytes(*b"counting")].map(u64::to_le_bytes);
    let mut kernel = Kernel::new(KernelSettings::new(SERVICE, 1));
    apply(&mut kernel, FrameKind::ServiceRegistration, 0, registration.as_flattened());
    deposit(&mut kernel, cents);
    kernel
}

fn second(cents: u8, epoch: Option<u32>) -> Kernel<Till<2>> {
    let export = first(cents).export(2).expect("it can be saved");
    Kernel::continue_from(&export.bytes, KernelSettings::new(SERVICE, 2), epoch).expect("it converts").kernel
}

#[test]
fn the_state_continues_up_and_down_and_equals_what_a_snapshot_restores() {
    let mut kernel = second(5, Some(2));
    let restored = Kernel::<Till<2>>::restore(&kernel.snapshot().unwrap(), KernelSettings::new(SERVICE, 2));
    assert_eq!(restored.unwrap().facts(), kernel.facts());
    read_converted(&mut kernel, 2, 2);
    deposit(&mut kernel, 2);
    let batch = kernel.outputs(1000).expect("it answers");
    assert_eq!((batch.epoch, batch.first_k, batch.count), (2, 1, 1));
    let export = kernel.export(1).unwrap();
    let back =
        Kernel::<Till<1>>::continue_from(&export.bytes, KernelSettings::new(SERVICE, 1), Some(3)).unwrap();
    assert_eq!(
        (back.kernel.machine().cents, kernel.k(), export.is_lossy, back.is_lossy),
        (7, 1, false, false)
    );
    assert_eq!(back.facts.digest, export.facts.digest, "the timers have continued too");
}

#[test]
fn the_way_down_reports_a_loss_and_refuses_an_unknown_timer() {
    let mut kernel = second(5, Some(2));
    deposit(&mut kernel, HELD);
    assert!(kernel.export(1).unwrap().is_lossy);
    deposit(&mut kernel, REMINDED);
    let back = Kernel::<Till<1>>::continue_from(
        &kernel.export(1).unwrap().bytes,
        KernelSettings::new(SERVICE, 1),
        Some(3),
    );
    assert!(matches!(back, Err(TransferError::Refused { method: "check_timer", .. })));
}

#[test]
fn a_silent_kernel_computes_outputs_and_checks_invariants_but_never_answers() {
    let mut kernel = second(0, None);
    kernel.keep_outputs_of(1);
    assert!(kernel.violations().is_empty());
    deposit(&mut kernel, TOO_MUCH);
    assert!(!kernel.take_kept().is_empty());
    assert_eq!(kernel.violations(), ["Till.is_small: it returned false"]);
    apply(&mut kernel, FrameKind::Promote, 2, [2, 0].map(u64::to_le_bytes).as_flattened());
    assert!(!kernel.is_in_charge());
}

#[test]
fn a_kernel_that_reads_a_transfer_is_silent_until_a_rollback_frame_returns_to_it() {
    // Also a transfer to its own version: the kernel does not have that state.
    for version in [1, 2] {
        let mut kernel = first(5);
        read_converted(&mut kernel, 2, version);
        deposit(&mut kernel, 1);
        assert_eq!((kernel.epoch(), kernel.is_in_charge(), kernel.outbox_len()), (2, false, 0));
        apply(&mut kernel, FrameKind::Rollback, 3, &0u64.to_le_bytes());
        assert_eq!((kernel.epoch(), kernel.is_in_charge()), (3, true));
    }
}

#[test]
fn a_rollback_frame_ends_an_epoch_that_began_with_a_transfer() {
    let mut kernel = second(5, Some(2));
    apply(&mut kernel, FrameKind::Rollback, 3, &0u64.to_le_bytes());
    assert_eq!((kernel.epoch_version(), kernel.is_in_charge()), (1, false));
    assert!(kernel.outputs(1000).expect("it ends its epoch").end_at.is_some());
}
