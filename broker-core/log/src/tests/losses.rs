//! Missing, damaged and unreadable records are reported with their partition, file and range. The rest is served, and
//! no offset is reused.

use std::path::{Path, PathBuf};

use levada_env::Disk as _;
use levada_env::sim::SimEnv;
use uuid::Uuid;

use super::support::*;
use crate::*;

pub(super) const ID: Uuid = Uuid::from_u128(7);

/// A stopped machine with 80 records in small segments.
pub(super) async fn machine(seed: u64, clean: bool) -> SimEnv {
    let sim = SimEnv::new(seed);
    let manager = open(&sim.env()).await;
    let log = manager.create(partition(), Some(ID), small_segments()).await.unwrap();
    fill(&log, 0, 80).await;
    log.wait_durable(80).await.unwrap();
    manager.checkpoint().await;
    if clean {
        manager.shutdown().await;
    }
    sim.crash()
}

pub(super) fn segments(sim: &SimEnv) -> Vec<(i64, PathBuf)> {
    let names = sim.disk.read_dir(&partition_file("")).unwrap().into_iter().map(|entry| entry.name);
    let first = |name: &String| name.strip_suffix(".log").map(|first| first.parse().unwrap());
    names.filter_map(|name| Some((first(&name)?, partition_file(&name)))).collect()
}

pub(super) fn only(manager: &LogManager) -> (LossKind, i64, i64, PathBuf) {
    let losses = manager.losses();
    let [loss] = &losses[..] else { panic!("one loss was expected: {losses:?}") };
    assert_eq!(loss.partition, partition());
    (loss.kind, loss.from, loss.to, loss.path.clone())
}

/// Asserts that the log has every offset below `end`, except those in `gap`.
pub(super) async fn assert_all_but(log: &PartitionLog, gap: std::ops::Range<i64>, end: i64) {
    let found: Vec<i64> = values_from(log, 0).await.into_iter().map(|(offset, _)| offset).collect();
    assert_eq!(found, (0..end).filter(|offset| !gap.contains(offset)).collect::<Vec<_>>());
}

#[tokio::test(start_paused = true)]
async fn reports_a_missing_directory_and_reuses_no_offset() {
    for clean in [true, false] {
        let sim = machine(1, clean).await;
        sim.disk.remove_dir_all(&partition_file("")).unwrap();
        let manager = open(&sim.env()).await;
        assert!(manager.absent(|_, id| id == Some(Uuid::from_u128(8))).is_empty(), "a deleted topic's is not missed");
        drop(manager);
        let manager = open(&sim.env()).await;
        assert_eq!(manager.absent(|_, id| id == Some(ID)), [partition()]);
        let log = manager.create(partition(), Some(ID), small_segments()).await.unwrap();
        let (kind, from, to, _) = only(&manager);
        assert_eq!((kind, from, to), (LossKind::Missing, 0, 80));
        fill(&log, 80, 90).await;
        assert_all_but(&log, 0..80, 90).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_topic_of_the_name_begins_at_zero() {
    let sim = machine(2, true).await;
    sim.disk.remove_dir_all(&partition_file("")).unwrap();
    let manager = open(&sim.env()).await;
    let log = manager.create(partition(), Some(Uuid::from_u128(9)), small_segments()).await.unwrap();
    assert_eq!((log.log_end_offset(), manager.losses()), (0, vec![]));
}

#[tokio::test(start_paused = true)]
async fn reports_missing_or_shorter_segments_until_the_loss_is_accepted() {
    for (clean, gone) in [(true, true), (true, false), (false, true), (false, false)] {
        let sim = machine(3, clean).await;
        let segments = segments(&sim);
        let [(from, path), (to, _)] = &segments[1..3] else { panic!("{segments:?}") };
        if gone {
            sim.disk.remove_file(path).unwrap();
        } else {
            sim.disk.edit(path, Vec::clear).unwrap();
        }
        let manager = open(&sim.env()).await;
        assert_eq!(only(&manager), (LossKind::Missing, *from, *to, path.clone()));
        let log = manager.get(&partition()).unwrap();
        assert_all_but(&log, *from..*to, 80).await;
        fill(&log, 80, 81).await;
        manager.shutdown().await;
        let manager = open(&sim.env()).await;
        assert_eq!(only(&manager), (LossKind::Missing, *from, *to, path.clone()));
        manager.shutdown().await;
        sim.disk.remove_file(&partition_file("losses-checkpoint")).unwrap();
        assert_eq!(open(&sim.env()).await.losses(), []);
    }
}

#[tokio::test(start_paused = true)]
async fn a_lost_tail_leaves_a_gap_and_no_offset_is_used_again() {
    for clean in [true, false] {
        let sim = machine(4, clean).await;
        let (from, path) = segments(&sim).pop().unwrap();
        sim.disk.remove_file(&path).unwrap();
        let manager = open(&sim.env()).await;
        let (kind, first, end, _) = only(&manager);
        assert_eq!((kind, first, end), (LossKind::Missing, from, 80));
        let log = manager.get(&partition()).unwrap();
        fill(&log, 80, 85).await;
        assert_all_but(&log, from..80, 85).await;
        log.wait_durable(85).await.unwrap();
        let manager = open(&sim.crash().env()).await;
        assert_all_but(&manager.get(&partition()).unwrap(), from..80, 85).await;
        assert_eq!(only(&manager), (LossKind::Missing, from, 80, partition_file("")));
    }
}

#[tokio::test(start_paused = true)]
async fn serves_the_records_after_a_flipped_bit() {
    // Flips a bit in a batch's length, magic byte or records, either in an old segment or in the middle of the newest.
    for (clean, byte, newest) in
        [(true, 8, false), (true, 16, true), (false, 70, false), (false, 70, true), (false, 16, true)]
    {
        let sim = machine(5, clean).await;
        let segments = segments(&sim);
        let (base, path) = if newest { segments.last().unwrap() } else { &segments[1] };
        let size = batch_of(&[value(*base)], *base).len();
        sim.disk.edit(path, |content| content[size + byte] ^= 4).unwrap();
        let manager = open(&sim.env()).await;
        let log = manager.get(&partition()).unwrap();
        assert_eq!(log.log_end_offset(), 80, "{clean} {byte} {newest}");
        assert_all_but(&log, base + 1..base + 2, 80).await;
        assert_eq!(only(&manager), (LossKind::Damaged, base + 1, base + 2, path.clone()));
        fill(&log, 80, 90).await;
        forget_tail(&log);
        assert_all_but(&log, base + 1..base + 2, 90).await;
    }
}

#[tokio::test(start_paused = true)]
async fn damage_in_the_newest_batch_is_reported_for_all_of_its_offsets() {
    let (sim, manager, log) = sim(5, LogConfig::default()).await;
    fill(&log, 0, 2).await;
    append(&log, batch_of(&[value(2), value(3), value(4)], 2)).await.unwrap();
    manager.shutdown().await;
    let path = segments(&sim).remove(0).1;
    sim.disk.edit(&path, |content| *content.last_mut().unwrap() ^= 1).unwrap();
    for _start in 0..2 {
        let manager = open(&sim.env()).await;
        let log = manager.get(&partition()).unwrap();
        assert_all_but(&log, 2..5, 5).await;
        assert_eq!(only(&manager), (LossKind::Damaged, 2, 5, path.clone()));
        assert_eq!(log.first_hole_after(4), Some(2..5), "a reader inside the batch must not skip its rest");
        manager.shutdown().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_flipped_bit_in_a_base_offset_costs_that_batch_alone() {
    for (clean, place) in [true, false].into_iter().flat_map(|clean| (0..3).map(move |place| (clean, place))) {
        for bit in [0, 1, 4, 6, 9, 20, 40, 63] {
            let sim = machine(5, clean).await;
            let segments = segments(&sim);
            // Inside an old segment, at the end of an old segment, inside the newest segment.
            let (base, path) = if place == 2 { segments.last().unwrap() } else { &segments[1] };
            let offset = if place == 1 { segments[2].0 - 1 } else { base + 1 };
            let position = (offset - base) as usize * batch_of(&[value(*base)], *base).len();
            sim.disk.edit(path, |content| content[position + 7 - bit / 8] ^= 1 << (bit % 8)).unwrap();
            let manager = open(&sim.env()).await;
            let log = manager.get(&partition()).unwrap();
            let expected: Vec<_> = (0..80).filter(|i| *i != offset).map(|i| (i, value(i))).collect();
            assert_eq!(values_from(&log, 0).await, expected, "{clean} {place} {bit}");
            assert_eq!(only(&manager), (LossKind::Damaged, offset, offset + 1, path.clone()));
            fill(&log, 80, 81).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_unreadable_file_blocks_only_its_readers_until_it_is_readable() {
    let sim = machine(6, true).await;
    let (base, path) = segments(&sim).remove(1);
    let manager = open(&sim.env()).await;
    let log = manager.get(&partition()).unwrap();
    sim.disk.faults(|faults| faults.deny = Some(path.file_name().unwrap().to_str().unwrap().to_owned()));
    assert!(try_values_from(&log, base).await.is_err());
    let (kind, from, _, file) = only(&manager);
    assert_eq!((kind, from, file), (LossKind::Unreadable, base, path));
    sim.disk.faults(|faults| faults.deny = None);
    assert_all_but(&log, 0..0, 80).await;
    assert_eq!(manager.losses(), []);
}

#[tokio::test(start_paused = true)]
async fn one_partition_that_cannot_be_opened_does_not_stop_the_others() {
    let sim = machine(7, false).await;
    let (_, path) = segments(&sim).pop().unwrap();
    let other = TopicPartition::new("other", 0);
    {
        let manager = open(&sim.env()).await;
        fill(&manager.create(other.clone(), None, small_segments()).await.unwrap(), 0, 5).await;
        manager.shutdown().await;
    }
    sim.disk.faults(|faults| faults.deny = Some(path.to_str().unwrap().to_owned()));
    let manager = open(&sim.env()).await;
    assert_eq!(manager.get(&other).unwrap().log_end_offset(), 5);
    assert!(manager.get(&partition()).is_none() && manager.is_unreadable(&partition()));
    assert_eq!(only(&manager).0, LossKind::Unreadable);
    assert!(manager.create(partition(), Some(ID), small_segments()).await.is_err(), "no new log in its place");
    // The loss is still reported after further restarts.
    manager.shutdown().await;
    let manager = open(&sim.env()).await;
    sim.disk.faults(|faults| faults.deny = None);
    let log = manager.create(partition(), Some(ID), small_segments()).await.unwrap();
    assert_all_but(&log, 0..0, 80).await;
    assert_eq!(manager.losses(), []);
    assert!(sim.disk.exists(Path::new(DIR)));
}

#[tokio::test(start_paused = true)]
async fn retention_and_compaction_report_no_loss() {
    let sim = machine(8, true).await;
    let manager = open(&sim.env()).await;
    let log = manager.get(&partition()).unwrap();
    log.update_config(LogConfig { retention_bytes: 3000, compact: true, ..small_segments() });
    log.set_high_watermark(80);
    assert!(log.enforce_retention().await.unwrap() > 0);
    assert!(log.compact().await.unwrap() > 0);
    let sim = sim.crash();
    assert_eq!(open(&sim.env()).await.losses(), []);
}

#[tokio::test(start_paused = true)]
async fn a_damaged_segment_blocks_neither_retention_nor_timestamp_lookups() {
    // Damages a length, damages a record, or truncates the file, in the first or the last batch of an old segment.
    for (clean, byte, last) in
        [(true, Some(8), false), (true, Some(8), true), (false, Some(70), true), (true, None, true)]
    {
        let sim = machine(9, clean).await;
        let segments = segments(&sim);
        let [(base, path), (next, _)] = &segments[1..3] else { panic!("{segments:?}") };
        let gone = if last { next - 1 } else { *base };
        sim.disk
            .edit(path, |content| {
                let size = content.len() / (next - base) as usize;
                match byte {
                    Some(byte) => content[(gone - base) as usize * size + byte] ^= 4,
                    None => content.truncate(content.len() - 5),
                }
            })
            .unwrap();
        if !last {
            // Rebuilt indexes must include the records after the damage.
            let index = path.with_extension("index");
            sim.disk.remove_file(&index).unwrap();
        }
        let manager = open(&sim.env()).await;
        let log = manager.get(&partition()).unwrap();
        for time in 0..80 {
            let found = log.offset_for_timestamp(time, 80).await.unwrap().unwrap().offset;
            assert_eq!(found, if time == gone { time + 1 } else { time }, "{clean} {byte:?} {last}");
        }
        assert_eq!(log.max_timestamp(*next).await.unwrap().unwrap().offset, if last { gone - 1 } else { next - 1 });
        let newest = log.parts.segments.all()[1].max_timestamp().unwrap();
        assert_eq!(newest, if last { next - 2 } else { next - 1 });
        log.set_high_watermark(80);
        log.update_config(LogConfig { retention_ms: 1000, ..small_segments() });
        log.enforce_retention().await.unwrap();
        assert_eq!(log.log_start_offset(), 80);
    }
}

#[tokio::test(start_paused = true)]
async fn a_corrupt_log_start_offset_deletes_nothing_after_a_clean_shutdown() {
    for changed in [3, 73, 93] {
        let sim = machine(10, true).await;
        let manager = open(&sim.env()).await;
        let log = manager.get(&partition()).unwrap();
        log.update_config(small_segments());
        log.set_high_watermark(80);
        log.delete_records_before(13).await.unwrap();
        manager.shutdown().await;
        let path = Path::new(DIR).join("log-start-offset-checkpoint");
        sim.disk.write_file_atomic(&path, format!("0\n1\ntopic 0 {changed}\n").as_bytes()).unwrap();
        assert_eq!(open(&sim.env()).await.get(&partition()).unwrap().log_start_offset(), 13);
        assert_values(&open(&sim.crash().env()).await.get(&partition()).unwrap(), 13, 80).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_hole_is_known_however_many_other_losses_the_node_has() {
    let sim = machine(11, true).await;
    let (base, path) = &segments(&sim)[1];
    sim.disk.edit(path, |content| content[70] ^= 4).unwrap();
    let log = open(&sim.env()).await.get(&partition()).unwrap();
    for index in 0..1000 {
        let (partition, path, cause) = (TopicPartition::new("other", index), PathBuf::new(), String::new());
        let loss = Loss { partition, kind: LossKind::Missing, from: 0, to: 1, path, cause };
        log.parts.context.dir.losses().report(loss);
    }
    assert_all_but(&log, *base..base + 1, 80).await;
    assert_eq!(log.first_hole_after(0), Some(*base..base + 1));
}

#[tokio::test(start_paused = true)]
async fn a_hole_stays_known_after_a_read_error_and_grows_with_the_damage() {
    let sim = machine(12, true).await;
    let (base, path) = &segments(&sim)[1];
    let size = batch_of(&[value(*base)], *base).len();
    sim.disk.edit(path, |content| content[70] ^= 4).unwrap();
    let manager = open(&sim.env()).await;
    let log = manager.get(&partition()).unwrap();
    assert_all_but(&log, *base..base + 1, 80).await;
    sim.disk.faults(|faults| faults.fail_reads = 100);
    read_from(&log, base + 1, 700).await.unwrap_err();
    sim.disk.faults(|faults| faults.fail_reads = 0);
    assert_all_but(&log, *base..base + 1, 80).await;
    assert_eq!(only(&manager), (LossKind::Damaged, *base, base + 1, path.clone()));
    sim.disk.edit(path, |content| content[size + 70] ^= 4).unwrap();
    log.distrust(*base);
    assert_all_but(&log, *base..base + 2, 80).await;
    assert_eq!(only(&manager), (LossKind::Damaged, *base, base + 2, path.clone()));
}

#[tokio::test(start_paused = true)]
async fn damage_to_records_that_were_written_and_read_earlier_is_not_served() {
    let sim = SimEnv::new(13);
    let manager = open(&sim.env()).await;
    let log = manager.create(partition(), Some(ID), small_segments()).await.unwrap();
    fill(&log, 0, 80).await;
    forget_tail(&log);
    assert_all_but(&log, 0..0, 80).await;
    let (base, path) = &segments(&sim)[1];
    sim.disk.edit(path, |content| content[70] ^= 4).unwrap();
    levada_env::time::sleep(std::time::Duration::from_secs(31)).await;
    assert_all_but(&log, *base..base + 1, 80).await;
    assert_eq!(only(&manager), (LossKind::Damaged, *base, base + 1, path.clone()));
}
