//! The real logrotate in each of its modes, while lines are written continuously.

use crate::world::World;
use flate2::read::MultiGzDecoder;
use levada_connector_api::Value;
use std::{
    collections::BTreeMap,
    fs::{self, File, OpenOptions},
    io::{Read, Write},
    os::unix::fs::{MetadataExt, PermissionsExt},
    path::{Path, PathBuf},
    process::Command,
    sync::atomic::{AtomicBool, AtomicUsize, Ordering},
    thread,
    time::{Duration, Instant},
};

/// How often a log is rotated in a test.
const ROTATIONS: usize = 6;

/// How the program that writes the log treats its file.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Writer {
    /// Opens the new file when there is one, as on a signal.
    Reopens,
    /// Like `Reopens`, but creates the file itself.
    Creates,
    /// Keeps it open and appends.
    Appends,
    /// Keeps it open and writes at its own position, as with the shell's `>`.
    Keeps,
}

fn write_lines(path: &Path, writer: Writer, written: &AtomicUsize, stop: &AtomicBool) {
    let open = || {
        let mut options = OpenOptions::new();
        options.create(writer == Writer::Creates);
        if writer == Writer::Keeps {
            options.write(true)
        } else {
            options.append(true)
        };
        options.open(path).unwrap()
    };
    let mut file = open();
    while !stop.load(Ordering::SeqCst) {
        let number = written.load(Ordering::SeqCst);
        file.write_all(format!("line {number} {}\n", "x".repeat(number % 50)).as_bytes()).unwrap();
        written.store(number + 1, Ordering::SeqCst);
        let moved = match fs::metadata(path) {
            Ok(now) => now.ino() != file.metadata().unwrap().ino(),
            Err(_) => writer == Writer::Creates,
        };
        if moved {
            file = open();
        }
        thread::sleep(Duration::from_micros(200));
    }
}

fn decompressed(path: &Path) -> Vec<u8> {
    let mut content = Vec::new();
    let file = File::open(path).unwrap();
    match path.extension().and_then(|extension| extension.to_str()) {
        Some("gz") => drop(MultiGzDecoder::new(file).read_to_end(&mut content).unwrap()),
        Some("zst") => content = zstd::decode_all(file).unwrap(),
        Some("xz") => drop(lzma_rust2::XzReader::new(file, true).read_to_end(&mut content).unwrap()),
        Some("bz2") => drop(bzip2::read::MultiBzDecoder::new(file).read_to_end(&mut content).unwrap()),
        _ => content = fs::read(path).unwrap(),
    }
    content
}

/// Lines that are in any of the files now, each with the name of its file.
fn lines_in(directory: &Path, found: &mut Vec<(String, String)>) {
    for entry in fs::read_dir(directory).unwrap().flatten() {
        let path = entry.path();
        if path.is_dir() {
            lines_in(&path, found);
        } else if path.file_name().unwrap().to_str().unwrap().contains("log") {
            let content = String::from_utf8(decompressed(&path)).unwrap();
            let name = path.file_name().unwrap().to_str().unwrap();
            found.extend(content.lines().map(|line| (line.trim_start_matches('\0').to_owned(), name.to_owned())));
        }
    }
}

/// Ends the writer also when the rotation panics.
struct End<'a>(&'a AtomicBool);

impl Drop for End<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::SeqCst);
    }
}

/// Debian puts the program into a directory that only root has in its `PATH`.
fn logrotate() -> Option<&'static str> {
    ["logrotate", "/usr/sbin/logrotate"].into_iter().find(|name| Command::new(name).arg("--version").output().is_ok())
}

fn rotate(logrotate: &str, state: &Path, config: &Path) {
    let output = Command::new(logrotate).arg("-f").arg("-s").arg(state).arg(config).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

fn each_line_once(pattern: &str, directives: &str, writer: Writer) {
    let logrotate = logrotate().expect("logrotate is missing: run scripts/setup-test-tools.sh test");
    let world = World::new();
    world.write("logs/old/readme", "");
    world.write("logs/a.log", "");
    fs::set_permissions(world.path("logs"), fs::Permissions::from_mode(0o755)).unwrap();
    let directives = directives.replace("OLD", &world.text("logs/old"));
    let log = world.path("logs/a.log");
    world.write("config", format!("{} {{\nrotate 99\n{directives}\n}}\n", log.display()));
    fs::set_permissions(world.path("config"), fs::Permissions::from_mode(0o644)).unwrap();
    let (state, config): (PathBuf, PathBuf) = (world.path("state"), world.path("config"));
    let (written, stop) = (AtomicUsize::new(0), AtomicBool::new(false));
    let mut seen: BTreeMap<String, usize> = BTreeMap::new();
    thread::scope(|scope| {
        let writing = scope.spawn(|| write_lines(&log, writer, &written, &stop));
        scope.spawn(|| {
            let _end = End(&stop);
            for _ in 0..ROTATIONS {
                // Names with a date have seconds.
                thread::sleep(Duration::from_millis(if directives.contains("dateext") { 1010 } else { 250 }));
                rotate(logrotate, &state, &config);
            }
            thread::sleep(Duration::from_millis(100));
        });
        let keys = [("rotate.wait.ms", "200"), ("delete.wait.ms", "100")];
        let mut run = world.files(pattern, &keys);
        let mut poll = |seen: &mut BTreeMap<String, usize>| {
            for record in run.poll().unwrap() {
                let Value::String(text) = record.value else { panic!("no text") };
                *seen.entry(text.to_string()).or_default() += 1;
            }
            run.commit().unwrap();
        };
        while !writing.is_finished() {
            poll(&mut seen);
        }
        let mut there = Vec::new();
        lines_in(&world.path("logs"), &mut there);
        assert!(there.len() > 300, "the writer wrote {} lines", there.len());
        // A pause does not mean the end: on a busy machine the source scans less often.
        let deadline = Instant::now() + Duration::from_secs(60);
        while let Some(missing) = there.iter().find(|(line, _)| !seen.contains_key(line)) {
            assert!(Instant::now() < deadline, "a line never came: {missing:?}");
            poll(&mut seen);
        }
        // Any duplicate lines would arrive now.
        let end = Instant::now() + Duration::from_millis(1500);
        while Instant::now() < end {
            poll(&mut seen);
        }
        // The committed offsets must identify all files after a restart.
        run.stop();
        let mut run = world.files(pattern, &keys);
        for _ in 0..20 {
            let again = run.poll().unwrap();
            assert!(again.is_empty(), "sent again after a restart: {:?}", again.first());
        }
    });
    let twice: Vec<_> = seen.iter().filter(|(_, times)| **times > 1).collect();
    assert!(twice.is_empty(), "{} lines came more than once: {:?}", twice.len(), &twice[..twice.len().min(5)]);
    // Immediate compression deletes what the writer appends before it opens the new file.
    let compresses_at_once = directives.ends_with("\ncompress");
    if matches!(writer, Writer::Reopens | Writer::Creates) && !compresses_at_once {
        assert_eq!(seen.len(), written.load(Ordering::SeqCst), "no line is lost where no file is emptied");
    }
}

macro_rules! ways {
    ($($name:ident: $pattern:literal, $writer:ident, $directives:literal;)+) => {$(
        #[test]
        #[ignore = "races a real logrotate for seconds"]
        fn $name() {
            each_line_once($pattern, $directives, Writer::$writer);
        }
    )+};
}

ways! {
    renamed: "logs/a.log*", Reopens, "create";
    renamed_and_compressed_at_once: "logs/a.log*", Reopens, "create\ncompress";
    renamed_and_compressed_later: "logs/a.log*", Reopens, "create\ncompress\ndelaycompress";
    renamed_with_a_date_and_compressed_later: "logs/a.log*", Creates,
        "nocreate\ndateext\ndateformat -%Y%m%d-%s\ncompress\ndelaycompress\ncompresscmd /usr/bin/zstd\ncompressext .zst";
    moved_to_another_directory: "logs/**/a.log*", Reopens, "create\nolddir OLD\ncompress\ndelaycompress";
    renamed_before_the_extension: "logs/a*log*", Reopens, "create\nextension .log\ncompress\ndelaycompress";
    copied_and_emptied: "logs/a.log*", Appends, "copytruncate";
    copied_emptied_and_compressed: "logs/a.log*", Appends, "copytruncate\ncompress";
    copied_emptied_and_compressed_later: "logs/a.log*", Appends, "copytruncate\ncompress\ndelaycompress\ncompresscmd /usr/bin/xz\ncompressext .xz";
    emptied_under_a_writer_that_does_not_append: "logs/a.log*", Keeps, "copytruncate\ncompress\ncompresscmd /usr/bin/bzip2\ncompressext .bz2";
    copied: "logs/a.log*", Appends, "copy";
}
