//! A disk for each broker: a file system in a file, which can be full, or take no more writes,
//! without affecting the others.
//!
//! That takes the right to mount. Without it a disk is a folder, and its only possible fault is to
//! be lost.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use rustix::fs::FallocateFlags;

/// Size of a disk. The file takes only what is written.
const BYTES: u64 = 4 << 30;

/// Unmounted when it is dropped.
#[derive(Debug)]
pub(super) struct Disk {
    folder: PathBuf,
    /// The file with the file system, where there is one.
    image: Option<PathBuf>,
}

impl Disk {
    /// Makes a disk in `folder`, with a file system of its own where this process may mount one.
    pub(super) fn new(folder: &Path, name: &str) -> Result<Self> {
        let image = folder.join(format!("{name}.ext4"));
        let folder = folder.join(name);
        std::fs::create_dir(&folder)?;
        let image = match mount_new(&image, &folder) {
            Ok(()) => Some(image),
            Err(error) => {
                println!("{name} is a folder and no file system of its own: {error:#}");
                std::fs::remove_file(&image)?;
                None
            }
        };
        Ok(Self { folder, image })
    }

    /// Whether it has a file system of its own, which can be full or read-only.
    pub(super) fn is_of_its_own(&self) -> bool {
        self.image.is_some()
    }

    /// Where the broker keeps its data.
    pub(super) fn data_dir(&self) -> PathBuf {
        self.folder.join("data")
    }

    /// Takes all space but `left` bytes.
    pub(super) fn fill(&self, left: u64) -> Result<()> {
        ensure!(self.is_of_its_own(), "other programs need the room, too");
        let ballast = File::options()
            .create(true)
            .append(true)
            .open(self.ballast())?;
        // A file's metadata takes space too, so the last step fails. Then try a smaller one.
        let mut step = BYTES;
        while step >= 4096 {
            let free = self.free_bytes()?;
            let wanted = free.saturating_sub(left).min(step);
            let held = ballast.metadata()?.len();
            if wanted == 0 {
                break;
            }
            if rustix::fs::fallocate(&ballast, FallocateFlags::empty(), held, wanted).is_err() {
                step /= 2;
            }
        }
        Ok(())
    }

    /// Gives the space back.
    pub(super) fn free(&self) -> Result<()> {
        Ok(std::fs::remove_file(self.ballast())?)
    }

    /// Makes all writes to the data directory fail, even to open files, or allows them again.
    pub(super) fn refuse_writes(&self, refuses: bool) -> Result<()> {
        let flag = if refuses { "+i" } else { "-i" };
        let mut find = Command::new("find");
        // A socket has no such flag.
        find.arg(self.data_dir()).args(["-type", "f,d"]);
        find.args(["-exec", "chattr", "-f", flag, "{}", "+"]);
        // The broker may delete a file during the first pass, which leaves no folder writable.
        run(&mut find).or_else(|_| run(&mut find))
    }

    fn free_bytes(&self) -> Result<u64> {
        let stat = rustix::fs::statvfs(&self.folder)?;
        Ok(stat.f_bavail * stat.f_frsize)
    }

    fn ballast(&self) -> PathBuf {
        self.folder.join("ballast")
    }

    /// How to look at it after the end.
    pub(super) fn way_in(&self) -> String {
        match &self.image {
            Some(image) => format!("mount -o loop {} DIR", image.display()),
            None => format!("cd {}", self.folder.display()),
        }
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        if self.is_of_its_own() {
            // Lazily: whatever still has files open there keeps them until it ends.
            let _ = Command::new("umount").arg("-l").arg(&self.folder).status();
        }
    }
}

/// Makes a file system in the file `image` and mounts it at `folder`.
fn mount_new(image: &Path, folder: &Path) -> Result<()> {
    File::create(image)?.set_len(BYTES)?;
    run(Command::new("mkfs.ext4").args(["-q", "-F"]).arg(image))?;
    let mut mount = Command::new("mount");
    // What is deleted in it takes no room in the file any more.
    run(mount.args(["-o", "loop,discard"]).arg(image).arg(folder))
}

fn run(command: &mut Command) -> Result<()> {
    let output = command
        .output()
        .with_context(|| format!("cannot run {command:?}"))?;
    let told = String::from_utf8_lossy(&output.stderr).into_owned();
    ensure!(output.status.success(), "{command:?} failed: {told}");
    Ok(())
}
