//! Keeps files usable by their owner when another user, usually root, changes them.

use rustix::{
    fs::{AtFlags, CWD, Dir, FileType, Gid, Mode, OFlags, Stat, Uid, fchmod, fchown, fstat, openat, statat},
    io::Errno,
    process::geteuid,
};
use std::{
    ffi::{CStr, CString},
    fs::{self, File},
    io::{self, ErrorKind, Write},
    os::{
        fd::{AsFd, BorrowedFd},
        unix::{ffi::OsStrExt, fs::MetadataExt},
    },
    path::{Path, PathBuf},
};

/// The depth below which the visit of a tree gives up, far beyond that of a data directory.
const MAX_DEPTH: usize = 32;

/// The user and the group of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Owner {
    user: u32,
    group: u32,
}

impl Owner {
    /// The owner of the first of `paths` that exists, if that is not root and this process is.
    pub fn behind_root(paths: &[&Path]) -> Option<Self> {
        let metadata = paths.iter().find_map(|path| fs::metadata(path).ok())?;
        (geteuid().is_root() && metadata.uid() != 0).then(|| Self::of(&metadata))
    }

    fn of(metadata: &fs::Metadata) -> Self {
        Self { user: metadata.uid(), group: metadata.gid() }
    }

    fn assign(self, file: impl AsFd) -> io::Result<()> {
        Ok(fchown(file, Some(Uid::from_raw(self.user)), Some(Gid::from_raw(self.group)))?)
    }

    /// Gives this owner the files and directories of root in the tree at `directory`, which need not exist.
    pub fn adopt(self, directory: &Path) -> io::Result<()> {
        visit_tree(directory, &|file, stat| {
            if stat.st_uid == 0 && (is_directory(stat) || stat.st_nlink == 1) {
                self.assign(file)?;
            }
            Ok(())
        })
    }
}

/// Lets every user read the files and directories of root in the tree at `path`, as `chmod go+rX` does.
pub fn share_files_of_root(path: &Path) -> io::Result<()> {
    visit_tree(path, &|file, stat| {
        if stat.st_uid != 0 {
            return Ok(());
        }

        let mut mode = Mode::from_raw_mode(stat.st_mode) | Mode::RGRP | Mode::ROTH;
        if is_directory(stat) || mode.intersects(Mode::XUSR | Mode::XGRP | Mode::XOTH) {
            mode |= Mode::XGRP | Mode::XOTH;
        }
        Ok(fchmod(file, mode)?)
    })
}

fn is_directory(stat: &Stat) -> bool {
    FileType::from_raw_mode(stat.st_mode) == FileType::Directory
}

type Visitor<'a> = &'a dyn Fn(BorrowedFd<'_>, &Stat) -> io::Result<()>;

/// Visits the regular files and directories of a tree, which need not exist.
fn visit_tree(directory: &Path, visit: Visitor<'_>) -> io::Result<()> {
    let directory = match fs::canonicalize(directory) {
        Err(cause) if cause.kind() == ErrorKind::NotFound => return Ok(()),
        found => found?,
    };
    visit_entry(visit, CWD, &CString::new(directory.as_os_str().as_bytes())?, 0)
}

/// The tree's owner can change it meanwhile. No link is followed, so that it cannot obtain a file outside it.
fn visit_entry(visit: Visitor<'_>, parent: BorrowedFd<'_>, name: &CStr, depth: usize) -> io::Result<()> {
    let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let kind = statat(parent, name, AtFlags::SYMLINK_NOFOLLOW).map(|stat| FileType::from_raw_mode(stat.st_mode));
    let opened = match kind {
        Ok(FileType::Directory | FileType::RegularFile) => openat(parent, name, flags, Mode::empty()),
        Ok(_) => return Ok(()),
        Err(cause) => Err(cause),
    };
    let file = match opened {
        Err(Errno::NOENT) => return Ok(()),
        opened => opened?,
    };

    let stat = fstat(&file)?;
    visit(file.as_fd(), &stat)?;
    if !is_directory(&stat) {
        return Ok(());
    }
    if depth == MAX_DEPTH {
        return Err(io::Error::other("its directories are nested too deeply"));
    }

    for entry in Dir::read_from(&file)? {
        let entry = entry?;
        if ![c".", c".."].contains(&entry.file_name()) {
            visit_entry(visit, file.as_fd(), entry.file_name(), depth + 1)?;
        }
    }
    Ok(())
}

/// The right to replace a file that another process reads. Edits in one directory wait for each other.
#[derive(Debug)]
pub struct FileEdit {
    path: PathBuf,
    directory: PathBuf,
    lock: File,
}

impl FileEdit {
    /// Begins to edit `path`, which need not exist. If it is a symbolic link, its target is edited.
    pub fn begin(path: &Path) -> io::Result<Self> {
        let path = fs::canonicalize(path).or_else(|_| std::path::absolute(path))?;
        let directory = path.parent().ok_or(ErrorKind::IsADirectory)?.to_owned();

        let lock = File::open(&directory)?;
        // Some network file systems cannot lock a directory, which must not prevent a single edit.
        let _ = lock.lock();
        Ok(Self { path, directory, lock })
    }

    /// The absolute path of the file.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Replaces the file atomically, and keeps its owner, group and mode. If it cannot keep them, nothing changes.
    /// A new file has mode 600, and belongs to `new_owner` if that is given.
    pub fn commit(&self, content: &[u8], new_owner: Option<Owner>) -> io::Result<()> {
        let old = match fs::metadata(&self.path) {
            Err(cause) if cause.kind() == ErrorKind::NotFound => None,
            found => Some(found?),
        };

        let mut new = tempfile::NamedTempFile::new_in(&self.directory)?;
        let current = Owner::of(&new.as_file().metadata()?);
        if let Some(owner) = old.as_ref().map(Owner::of).or(new_owner).filter(|owner| *owner != current) {
            owner.assign(new.as_file()).map_err(|cause| {
                let Owner { user, group } = owner;
                io::Error::new(cause.kind(), format!("it cannot keep its owner {user}:{group} ({cause}); use sudo"))
            })?;
        }
        if let Some(old) = old {
            new.as_file().set_permissions(old.permissions())?;
        }

        new.write_all(content)?;
        new.as_file().sync_all()?;
        new.persist(&self.path)?;
        self.lock.sync_all()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::{PermissionsExt, chown, symlink};

    fn owner(path: &Path) -> Owner {
        Owner::of(&fs::metadata(path).unwrap())
    }

    /// Only root can give a file away. For other users, the tests show that their own files stay theirs.
    fn give_away(path: &Path) -> Owner {
        if geteuid().is_root() {
            chown(path, Some(65534), Some(65533)).unwrap();
        }
        owner(path)
    }

    #[test]
    fn an_edit_keeps_owner_mode_and_link() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("users");
        let link = dir.path().join("link");

        FileEdit::begin(&file).unwrap().commit(b"one", None).unwrap();
        assert_eq!(fs::metadata(&file).unwrap().mode() & 0o777, 0o600);

        let before = give_away(&file);
        fs::set_permissions(&file, fs::Permissions::from_mode(0o640)).unwrap();
        symlink(&file, &link).unwrap();
        FileEdit::begin(&link).unwrap().commit(b"two", None).unwrap();

        assert_eq!(fs::read(&file).unwrap(), b"two");
        assert_eq!(owner(&file), before);
        assert_eq!(fs::metadata(&file).unwrap().mode() & 0o777, 0o640);
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 2);
    }

    #[test]
    fn files_of_root_are_shared_without_what_their_links_name() {
        let dir = tempfile::tempdir().unwrap();
        let tree = dir.path().join("plugin");
        fs::create_dir(&tree).unwrap();
        symlink("../outside", tree.join("link")).unwrap();

        let files = [("plugin/data", 0o600, 0o644), ("plugin/run", 0o700, 0o755), ("outside", 0o600, 0o600)];
        for (name, mode, _) in files {
            File::create(dir.path().join(name)).unwrap().set_permissions(fs::Permissions::from_mode(mode)).unwrap();
        }
        share_files_of_root(&tree).unwrap();

        for (name, before, shared) in files {
            let expected = if geteuid().is_root() { shared } else { before };
            assert_eq!(fs::metadata(dir.path().join(name)).unwrap().mode() & 0o777, expected, "{name}");
        }
    }

    #[test]
    fn a_tree_is_adopted_without_what_its_links_name() {
        let dir = tempfile::tempdir().unwrap();
        let tree = dir.path().join("log");
        let outside = dir.path().join("outside");
        fs::create_dir_all(tree.join("topic-0")).unwrap();
        fs::write(tree.join("topic-0/segment"), "").unwrap();
        fs::write(&outside, "").unwrap();
        symlink(&outside, tree.join("soft")).unwrap();
        fs::hard_link(&outside, tree.join("hard")).unwrap();

        let before = owner(&outside);
        let service = give_away(&tree);
        service.adopt(&tree).unwrap();
        service.adopt(&dir.path().join("absent")).unwrap();

        assert_eq!(owner(&tree.join("topic-0")), service);
        assert_eq!(owner(&tree.join("topic-0/segment")), service);
        assert_eq!(owner(&outside), before);
    }
}
