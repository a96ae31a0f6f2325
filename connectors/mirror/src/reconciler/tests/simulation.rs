//! Runs the reconciler through seeded migrations, gaps, users' requests, lost writes, and failovers to workers with other
//! clocks. [`World`] asserts that no command closes a gap early or truncates a table without need or consent.

use super::world::{Preset, SINKS, SOURCE, TABLES, World};
use crate::{
    Unlogged,
    reconciler::{consumers::Consumers, *},
};
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);
const PRESETS: [Preset; 4] = [Preset::None, Preset::Mirror, Preset::Changes, Preset::Changes];

/// Does something to the pipeline in about 14 of `odds` calls.
fn disturb(world: &mut World, odds: u64) {
    let table = TABLES[world.below(3) as usize];
    let sink = SINKS[world.below(2) as usize];

    // A user's run settles the changes that the source has when the worker first sees its receipt.
    let may_migrate = !world.is_between_read_and_receipt();

    match world.below(odds) {
        kind @ 0..3 if may_migrate => {
            let cause = [Unlogged::Cascade, Unlogged::Indirect, Unlogged::MovedRows][kind as usize];
            let changes_rows = world.below(2) == 0;
            world.unlogged(sink, table, cause, changes_rows);
        }
        3 if may_migrate => world.exclude_for_a_while(sink, table),
        4 if may_migrate => world.add_default(sink, table),
        5 | 6 if world.preset != Preset::None => world.expire(sink, table),
        7 => world.crash(),
        8 => assert!(matches!(world.request(table), Ok(()) | Err(Rejection::Conflict(Interruption::Busy(_))))),
        9 => {
            let id = world.worker.run.as_ref().map(|run| run.id.clone()).unwrap_or_default();
            world.worker.reconciler.cancel(SOURCE, &id);
        }
        10 => world.lose_signal(),
        11 => world.is_reconfiguring = true,
        12 => world.is_manual = true,
        // The groups are listed before a run, so it cannot know of one that appears later.
        13 if !world.worker.reconciler.has_run(SOURCE) => world.foreign_reader = Some(table),
        _ => {}
    }

    if world.below(6) == 0 {
        end_restrictions(world);
    }
}

fn end_restrictions(world: &mut World) {
    world.is_reconfiguring = false;
    world.is_manual = false;
    world.foreign_reader = None;
}

/// Each wrong copy has to be reported or worked on.
fn check_reports(world: &mut World) {
    let pipeline = world.pipeline();
    let consumers = Consumers::of(&pipeline);

    for record in &pipeline.records {
        let table = &record.table;
        let steps = consumers.facts(record).assess().steps;

        for sink in SINKS {
            let shown = &world.worker.shown;
            let report = shown.tables.iter().find(|report| report.table == *table);

            let is_known = if world.preset == Preset::Changes {
                let mut of_log = shown.logs.iter().filter_map(|logs| logs.get(sink)).flatten();
                of_log.any(|report| report.table.as_ref() == Some(table))
                    || report.is_some_and(|report| !report.causes.is_empty())
                    || world.target(sink, table).gap_end_offset.is_some()
            } else {
                steps.iter().any(|step| step.check.as_ref().is_none_or(|check| check.sink == sink))
                    || report.is_some_and(|report| report.outdated_sinks.iter().any(|name| name == sink))
            };
            assert!(is_known || world.is_right(sink, table), "{}: {table} in {sink} is wrong", world.label);
        }
    }
}

/// Disturbs a pipeline for some seconds, and then checks that every repair completes.
fn simulate(mut world: World, seconds: u32, odds: u64) -> Vec<Command> {
    world.has_faults = true;
    for _ in 0..seconds {
        disturb(&mut world, odds);
        world.tick(SECOND);
        check_reports(&mut world);
    }

    world.has_faults = false;
    end_restrictions(&mut world);

    // An idle pipeline skips ahead by the longest pause of the reconciler.
    let mut idle_ticks = 0;
    for tick in 0.. {
        let before = world.executed.len();
        world.tick(if idle_ticks > 0 { SECOND * 3600 } else { SECOND });
        check_reports(&mut world);

        let is_refilling = world.repairs.iter().any(|repairs| !repairs.refills.is_empty());
        let is_busy = world.executed.len() > before || is_refilling || world.worker.reconciler.has_run(SOURCE);
        idle_ticks = if is_busy { 0 } else { idle_ticks + 1 };
        if idle_ticks > 2 {
            break;
        }
        assert!(tick < 200, "{}: the work never ends: {:?}", world.label, world.executed.last());
    }

    check_result(&mut world);
    world.executed
}

/// With a preset, everything is right and nothing is reported. Without one, exactly the wrong copies are reported.
fn check_result(world: &mut World) {
    let label = world.label.clone();
    let shown = world.worker.shown.clone();

    for table in TABLES {
        let wrong: Vec<_> = SINKS.into_iter().filter(|sink| !world.is_right(sink, table)).collect();
        let report = shown.tables.iter().find(|report| report.table == table).cloned().unwrap_or_default();

        assert_eq!(report.outdated_sinks, wrong, "{label}: {table}");
        assert!(world.preset == Preset::None || report.is_empty(), "{label}: {report:?}");
        assert!(SINKS.iter().all(|sink| world.target(sink, table).gap_end_offset.is_none()), "{label}: {table}");
    }

    let of_logs = shown.logs.unwrap_or_default();
    assert!(of_logs.is_empty(), "{label}: {of_logs:?}");
}

#[test]
fn no_crash_and_no_clock_hides_a_wrong_copy() {
    for (seed, preset) in (0..100).zip(PRESETS.into_iter().cycle()) {
        simulate(World::new(seed, preset), 150, 60);
    }
}

#[test]
fn every_repair_completes_after_a_crash_after_any_command() {
    let mut all = Vec::new();
    for (seed, preset) in (0..12).zip(PRESETS.into_iter().cycle()) {
        let commands = simulate(World::new(seed, preset), 15, 20);

        for count in 1..=commands.len() {
            let mut world = World::new(seed, preset);
            world.crash_after = Some(count);
            world.label = format!("{}, crash after {:?}", world.label, commands[count - 1]);
            simulate(world, 15, 20);
        }
        all.extend(commands);
    }

    // The seeds have to reach the commands whose order matters.
    assert!(all.iter().any(|command| matches!(command, Command::CloseGaps { .. })));
    assert!(all.iter().any(|command| matches!(command, Command::StoreRepairs(_))));
    assert!(all.iter().any(|command| matches!(command, Command::Signal { .. })));
    assert!(all.iter().any(|command| matches!(command, Command::Compare(request) if request.is_requested)));
    assert!(all.iter().any(|command| matches!(command, Command::Compare(request) if !request.is_requested)));
}
