//! Lost files are restored from a backup after the log continued without them.

use std::path::PathBuf;

use levada_env::Disk as _;
use levada_env::sim::SimEnv;

use super::losses::{ID, assert_all_but, machine, only, segments};
use super::support::*;
use crate::*;

fn back_up(sim: &SimEnv) -> Vec<(PathBuf, Vec<u8>)> {
    let paths = sim.disk.read_dir(&partition_file("")).unwrap().into_iter().map(|entry| partition_file(&entry.name));
    paths.map(|path| (path.clone(), sim.disk.read_file(&path, 1 << 20).unwrap())).collect()
}

/// Starts, finds the one loss, appends from offset 80 to `end`, and stops. A further start must report the same loss.
async fn append_after_loss(sim: &SimEnv, end: i64, clean: bool) -> SimEnv {
    let manager = open(&sim.env()).await;
    let log = manager.create(partition(), Some(ID), small_segments()).await.unwrap();
    values_from(&log, log.log_start_offset()).await;
    let loss = only(&manager);
    fill(&log, 80, end).await;
    log.wait_durable(end).await.unwrap();
    let sim = sim.crash();
    let manager = open(&sim.env()).await;
    assert_eq!(only(&manager), loss);
    if clean {
        manager.shutdown().await;
    }
    sim.crash()
}

async fn assert_whole(sim: &SimEnv, end: i64) {
    for _ in 0..2 {
        let manager = open(&sim.env()).await;
        let log = manager.get(&partition()).unwrap();
        for from in 0..end {
            assert_eq!(values_from(&log, from).await.len() as i64, end - from);
        }
        assert_values(&log, 0, end).await;
        assert_eq!(manager.losses(), []);
        manager.shutdown().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_restored_directory_keeps_the_records_written_since() {
    for (clean, segment_bytes) in [(true, 2000), (false, 2000), (true, 1 << 20), (false, 1 << 20)] {
        let sim = SimEnv::new(1);
        let manager = open(&sim.env()).await;
        let config = LogConfig { segment_bytes, ..small_segments() };
        fill(&manager.create(partition(), Some(ID), config).await.unwrap(), 0, 80).await;
        manager.shutdown().await;
        let backup = back_up(&sim);
        sim.disk.remove_dir_all(&partition_file("")).unwrap();
        let sim = append_after_loss(&sim, 90, clean).await;
        for (path, content) in backup {
            sim.disk.write_file_atomic(&path, &content).unwrap();
        }
        assert_whole(&sim, 90).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_restored_file_keeps_the_records_written_since() {
    for harm in ["gone", "empty", "short", "flipped"] {
        for (place, clean) in [(0, true), (1, true), (1, false), (3, true), (3, false)] {
            let sim = machine(2, true).await;
            assert_eq!(segments(&sim).len(), 4);
            let (_, path) = segments(&sim).remove(place);
            let backup = sim.disk.read_file(&path, 1 << 20).unwrap();
            match harm {
                "gone" => sim.disk.remove_file(&path).unwrap(),
                "empty" => sim.disk.edit(&path, Vec::clear).unwrap(),
                "short" => sim.disk.edit(&path, |content| content.truncate(200)).unwrap(),
                _ => sim.disk.edit(&path, |content| content[70] ^= 1).unwrap(),
            }
            // Append nothing to a damaged active segment: it would grow, and the backup must not replace a longer file.
            let end = if (harm, place) == ("flipped", 3) { 80 } else { 90 };
            let sim = append_after_loss(&sim, end, clean).await;
            sim.disk.write_file_atomic(&path, &backup).unwrap();
            assert_whole(&sim, end).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn what_a_partial_restore_lacks_stays_reported_and_readers_reach_the_end() {
    for lacking in [0, 1, 3] {
        let sim = machine(3, true).await;
        let (backup, segments) = (back_up(&sim), segments(&sim));
        let gap = segments[lacking].0..segments.get(lacking + 1).map_or(80, |next| next.0);
        sim.disk.remove_dir_all(&partition_file("")).unwrap();
        let sim = append_after_loss(&sim, 80, true).await;
        for (path, content) in backup.iter().filter(|(path, _)| *path != segments[lacking].1) {
            sim.disk.write_file_atomic(path, content).unwrap();
        }
        let manager = open(&sim.env()).await;
        let (_, from, to, _) = only(&manager);
        assert_eq!(from..to, gap);
        let log = manager.get(&partition()).unwrap();
        assert_eq!(read_from(&log, 79, 700).await.unwrap()[0].header.next_offset(), 80);
        if lacking == 0 {
            assert_values(&log, gap.end, 80).await;
        } else {
            assert_all_but(&log, gap, 80).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn readers_cross_a_gap_after_compaction() {
    let sim = machine(4, true).await;
    sim.disk.remove_file(&segments(&sim).pop().unwrap().1).unwrap();
    let manager = open(&sim.env()).await;
    let log = manager.get(&partition()).unwrap();
    log.update_config(LogConfig { compact: true, ..small_segments() });
    log.set_high_watermark(80);
    assert!(log.compact().await.unwrap() > 0);
    assert_eq!(read_from(&log, 0, 700).await.unwrap().last().unwrap().header.next_offset(), 80);
}

#[tokio::test(start_paused = true)]
async fn a_loss_that_retention_has_passed_is_forgotten() {
    let sim = machine(5, true).await;
    sim.disk.remove_file(&segments(&sim)[1].1).unwrap();
    let manager = open(&sim.env()).await;
    let log = manager.get(&partition()).unwrap();
    log.set_high_watermark(80);
    log.delete_records_before(79).await.unwrap();
    manager.shutdown().await;
    assert_eq!(open(&sim.env()).await.losses(), []);
}
