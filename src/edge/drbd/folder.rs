//! Reads a folder repeatedly, but each file only when it has changed.

use std::{
    collections::BTreeMap,
    fs,
    io::{self, ErrorKind},
    os::unix::fs::MetadataExt,
    path::Path,
    time::{SystemTime, UNIX_EPOCH},
};

use parking_lot::Mutex;

/// Timestamps may have whole seconds, so a file that changed this recently can change again unnoticed.
const SETTLED_AFTER_S: u64 = 2;

/// Inode number and ctime.
type Version = (u64, i64, i64);

/// What was read of each file, by its name.
#[derive(Default)]
pub(super) struct FolderCache<T>(Mutex<BTreeMap<String, (Version, T)>>);

impl<T: Copy> FolderCache<T> {
    /// What `read` says of each file whose name ends in `suffix`, by the rest of that name.
    pub fn scan(
        &self,
        folder: &Path,
        suffix: &str,
        read: impl Fn(&Path) -> io::Result<T>,
    ) -> io::Result<BTreeMap<String, T>> {
        let now_s = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |now| now.as_secs().cast_signed());
        self.scan_at(now_s, folder, suffix, read)
    }

    fn scan_at(
        &self,
        now_s: i64,
        folder: &Path,
        suffix: &str,
        read: impl Fn(&Path) -> io::Result<T>,
    ) -> io::Result<BTreeMap<String, T>> {
        let mut cache = self.0.lock();
        let (before, mut found) = (std::mem::take(&mut *cache), BTreeMap::new());
        for entry in fs::read_dir(folder)? {
            let entry = entry?;
            let file_name = entry.file_name();
            let Some(name) = file_name.to_str().and_then(|name| name.strip_suffix(suffix)) else { continue };
            let about = match entry.metadata() {
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                about => about?,
            };
            let version = (about.ino(), about.ctime(), about.ctime_nsec());
            let value = match before.get(name) {
                Some((cached, value)) if *cached == version => *value,
                Some(_) | None => read(&entry.path())?,
            };
            if about.is_file() && now_s.abs_diff(about.ctime()) >= SETTLED_AFTER_S {
                cache.insert(name.to_owned(), (version, value));
            }
            found.insert(name.to_owned(), value);
        }
        Ok(found)
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[test]
    fn only_changed_files_are_read_again() {
        let temp = tempfile::tempdir().unwrap();
        let folder = temp.path();
        let (cache, reads) = (FolderCache::default(), Cell::new(0));
        let changed_s = |name| fs::metadata(folder.join(name)).unwrap().ctime();
        let scan = |now_s| {
            let read =
                |path: &Path| fs::read(path).map(|bytes| bytes[0]).inspect(|_| reads.update(|n| n + 1));
            (Vec::from_iter(cache.scan_at(now_s, folder, ".res", read).unwrap().into_values()), reads.take())
        };
        for name in ["a.res", "b.res", "c.res", "d.res.holdfast-new"] {
            fs::write(folder.join(name), [1]).unwrap();
        }
        let settled = changed_s("c.res") + 3_600;
        assert_eq!([scan(settled), scan(settled)], [(vec![1; 3], 3), (vec![1; 3], 0)]);
        fs::remove_file(folder.join("c.res")).unwrap();
        // The kernel's clock for timestamps is coarse.
        let ctime = || fs::metadata(folder.join("b.res")).map(|it| (it.ctime(), it.ctime_nsec())).unwrap();
        let before = ctime();
        while ctime() == before {
            fs::write(folder.join("b.res"), [2]).unwrap();
        }
        assert_eq!(scan(settled), (vec![1, 2], 1));
        fs::remove_file(folder.join("a.res")).unwrap();
        let fresh = changed_s("b.res");
        scan(fresh);
        assert_eq!(scan(fresh), (vec![2], 1), "a recently changed file is not cached");
    }
}
