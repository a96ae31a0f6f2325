//! Runs the reconciler through seeded migrations, gaps, lost slots, users' requests, lost writes, and failovers to workers with other
//! clocks. [`World`] asserts that no command closes a gap or ends a repair early, or truncates a table without need or consent.

use super::world::{KEYLESS, Preset, SINKS, SOURCE, TABLES, World};
use crate::{planning::Consumers, *};
use levada_table_sync::{StreamGap, Unlogged};
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);
const PRESETS: [Preset; 4] = [Preset::None, Preset::Mirror, Preset::Changes, Preset::Changes];

/// Does something to the pipeline in about 17 of `odds` calls.
fn disturb(world: &mut World, odds: u64) {
    let table = TABLES[world.below(3) as usize];
    let sink = SINKS[world.below(2) as usize];

    // A source that waits scans no catalog.
    let may_migrate = world.gap.is_none();
    let has_logs = world.preset == Preset::Changes;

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
        14 if has_logs => world.move_files(sink, table),
        15 if has_logs => {
            let gap = [StreamGap::Missed, StreamGap::Missed, StreamGap::Diverged][world.below(3) as usize];
            world.lose_position(gap);
        }
        16 if has_logs && may_migrate => world.archived.extend([table.to_owned()]),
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

    for record in pipeline.records.iter() {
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

            let is_withheld = world.preset == Preset::Changes && world.target(sink, table).is_withheld;
            assert!(is_known || !is_withheld, "{}: {table} in {sink} is withheld without a report", world.label);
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

    for tick in 0.. {
        if world.gap != Some(StreamGap::Diverged) {
            break;
        }
        assert!(tick < 20, "{}: no request lets the source continue", world.label);

        // An earlier request may still be running.
        assert!(matches!(world.request(KEYLESS), Ok(()) | Err(Rejection::Conflict(Interruption::Busy(_)))));
        world.tick(SECOND);
    }
    settle(&mut world);
    assert_eq!(world.gap, None, "{}", world.label);

    // A user confirms whatever waits. Only a gap of the stream or an archive justifies that.
    for table in TABLES {
        if waits_for_user(&world, table) {
            let has_had_gap = world.pipeline().records.iter().any(|record| record.doubts().last > 0);
            assert!(has_had_gap || world.archived.contains(table), "{}: {table} waits for a user", world.label);

            world.crash_after = None;
            world.request(table).unwrap();
            settle(&mut world);
        }
    }

    check_result(&mut world);
    world.executed
}

fn waits_for_user(world: &World, table: &str) -> bool {
    let mut reports = world.worker.shown.logs.iter().flat_map(|logs| logs.values()).flatten();
    reports.any(|report| report.kind == NeedsUser::KIND && report.table.as_deref() == Some(table))
}

/// Runs until the worker has nothing more to do.
fn settle(world: &mut World) {
    // An idle pipeline skips ahead by the longest pause of the reconciler.
    let mut idle_ticks = 0;
    for tick in 0.. {
        let before = world.executed.len();
        world.tick(if idle_ticks > 0 { SECOND * 3600 } else { SECOND });
        check_reports(world);

        // The groups are listed again and again while a table waits for a user.
        let has_worked = world.executed[before..].iter().any(|command| !matches!(command, Command::ListReaders));
        let is_refilling = world.repairs.iter().any(|repairs| !repairs.refills.is_empty());
        let is_busy = has_worked || is_refilling || world.worker.reconciler.has_run(SOURCE);
        idle_ticks = if is_busy { 0 } else { idle_ticks + 1 };
        if idle_ticks > 4 {
            break;
        }
        assert!(tick < 200, "{}: the work never ends: {:?}", world.label, world.executed.last());
    }
}

/// With a preset, everything is right and nothing is reported. Without one, exactly the wrong copies are reported.
fn check_result(world: &mut World) {
    let label = world.label.clone();
    let shown = world.worker.shown.clone();

    for table in TABLES {
        let wrong: Vec<_> = SINKS.into_iter().filter(|sink| !world.is_right(sink, table)).collect();
        let report = shown.tables.iter().find(|report| report.table == table).cloned().unwrap_or_default();

        // A worker that has lost the result of a repair must assume that the copy is still out of date.
        let mut reported = report.outdated_sinks.clone();
        reported.retain(|sink| !(world.is_right(sink, table) && world.has_lost_review(sink, table)));

        assert_eq!(reported, wrong, "{label}: {table}");
        assert!(world.preset == Preset::None || report.is_empty(), "{label}: {report:?}");
        assert!(SINKS.iter().all(|sink| world.target(sink, table).gap_end_offset.is_none()), "{label}: {table}");
    }

    assert!(world.withheld.is_empty(), "{label}: {:?}", world.withheld);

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

/// Runs a scenario for change logs once, and then with a crash after each of its commands.
fn with_crashes(scenario: impl Fn(&mut World)) {
    let mut world = World::new(0, Preset::Changes);
    scenario(&mut world);

    for (index, command) in world.executed.iter().enumerate() {
        let mut crashing = World::new(0, Preset::Changes);
        crashing.crash_after = Some(index + 1);
        crashing.label = format!("crash after {command:?}");
        scenario(&mut crashing);
    }
}

fn has_requested_rows(world: &World) -> bool {
    world.executed.iter().any(|command| matches!(command, Command::Signal { text, .. } if text.contains("snapshot")))
}

#[test]
fn a_log_is_compared_unless_its_files_were_moved() {
    for has_moved_files in [false, true] {
        with_crashes(|world| {
            if has_moved_files {
                world.move_files("lake", "a");
                settle(world);
                assert!(world.executed.is_empty());
            }
            world.unlogged("lake", "a", Unlogged::MovedRows, true);
            settle(world);

            check_result(world);
            assert_eq!(has_requested_rows(world), has_moved_files, "{}", world.label);
        });
    }
}

#[test]
fn a_paused_sink_does_not_withhold_the_table_of_another() {
    with_crashes(|world| {
        world.paused = Some("copy");
        world.unlogged("lake", "a", Unlogged::MovedRows, true);
        for _ in 0..60 {
            world.tick(SECOND);
        }

        assert!(world.is_right("lake", "a"), "{}", world.label);
        assert!(!world.target("lake", "a").is_withheld, "{}", world.label);
        assert!(world.worker.shown.logs.as_ref().unwrap().keys().eq(["copy"]), "{}", world.label);

        world.paused = None;
        settle(world);
        check_result(world);
    });
}

#[test]
fn the_reports_of_a_table_that_waits_for_a_user_say_what_readers_get() {
    let mut world = World::new(0, Preset::Changes);
    world.is_manual = true;
    world.unlogged("lake", "a", Unlogged::MovedRows, true);
    settle(&mut world);
    assert!(world.target("lake", "a").is_withheld);

    let shown = &world.worker.shown;
    let of_source = ChangedTable::diagnostics(SOURCE, &shown.tables).remove(0);
    let of_copy = outdated_copy_report(&shown.outdated.as_ref().unwrap()["lake"][0], SOURCE, "lake");
    for report in [&of_source, &of_copy, &shown.logs.as_ref().unwrap()["lake"][0]] {
        assert!(report.message.contains("keep the previous table"), "{report}");
    }
}

#[test]
fn after_a_lost_slot_only_the_tables_without_a_safe_comparison_wait() {
    with_crashes(|world| {
        world.protected.insert("b".to_owned());
        world.lose_position(StreamGap::Missed);
        settle(world);

        let label = &world.label;
        assert_eq!(TABLES.map(|table| waits_for_user(world, table)), [false, true, true], "{label}");
        assert!(SINKS.iter().all(|sink| world.is_right(sink, "a")), "{label}");
        assert!(!has_requested_rows(world), "{label}");
        assert!(world.lost_history.iter().map(|(sink, _)| sink).eq(SINKS), "{label}: {:?}", world.lost_history);
    });
}

#[test]
fn a_source_waits_until_its_consumers_allow_the_gap() {
    let mut world = World::new(0, Preset::Changes);
    world.foreign_reader = Some("b");
    world.lose_position(StreamGap::Missed);
    settle(&mut world);

    assert!(world.gap.is_some());
    assert!(world.worker.shown.logs.as_ref().unwrap()["lake"][0].message.contains("consumer group billing"));

    world.foreign_reader = None;
    settle(&mut world);
    assert_eq!(world.gap, None);
}

#[test]
fn one_resynchronization_confirms_another_server_for_its_own_tables() {
    let mut world = World::new(0, Preset::Changes);
    world.lose_position(StreamGap::Diverged);
    settle(&mut world);
    assert!(world.gap.is_some());

    world.request(KEYLESS).unwrap();
    settle(&mut world);
    assert_eq!(TABLES.map(|table| waits_for_user(&world, table)), [true, true, false]);
}

#[test]
fn an_archive_gets_new_values_but_loses_no_row() {
    with_crashes(|world| {
        world.archived.insert("a".to_owned());
        world.add_default("lake", "a");
        settle(world);
        check_result(world);

        world.unlogged("lake", "a", Unlogged::MovedRows, true);
        settle(world);
        assert!(waits_for_user(world, "a"), "{}", world.label);
    });
}

#[test]
fn a_users_resynchronization_closes_no_later_migration_of_a_log() {
    for ticks in 0..6 {
        let mut world = World::new(0, Preset::Changes);
        world.request("a").unwrap();
        for _ in 0..ticks {
            world.tick(SECOND);
        }

        world.is_manual = true;
        world.unlogged("lake", "a", Unlogged::MovedRows, true);
        settle(&mut world);
        assert!(world.is_right("lake", "a") || waits_for_user(&world, "a"), "after {ticks} steps");
    }
}
