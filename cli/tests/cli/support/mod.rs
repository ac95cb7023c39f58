//! A broker to test against: the `highwater` that was built with the tests, run as `highwater dev`.

use std::fs::File;
use std::io::{BufRead, BufReader, Read, Seek, SeekFrom};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

/// The binary under test.
pub(crate) fn highwater() -> Command {
    let mut command = Command::new(binary());
    command.env_remove("HIGHWATER_BROKERS");
    command.env_remove("HIGHWATER_LOG");
    // Nor what the user of this machine keeps.
    command.env("HIGHWATER_PROFILE", "");
    command
}

/// The directory of the binary under test.
pub(crate) fn binary_directory() -> PathBuf {
    let directory = binary().parent().expect("a binary stands in a directory");
    directory.to_path_buf()
}

fn binary() -> &'static Path {
    Path::new(env!("CARGO_BIN_EXE_highwater"))
}

/// Whether util-linux's `script`, which gives a command a terminal, is installed. Reports a skip if
/// it is not. The `script` of other systems has other options.
pub(crate) fn has_script() -> bool {
    let version = Command::new("script").arg("--version").output();
    let is_installed = version.is_ok_and(|output| output.status.success());
    if !is_installed {
        highwater_kit::skip("`script` of util-linux is not installed");
    }
    is_installed
}

/// A running broker; killed when dropped.
pub(crate) struct DevBroker {
    process: Child,
    address: String,
    log: File,
}

impl DevBroker {
    /// Starts a broker that leaves nothing behind, on a free port, and waits until it serves.
    pub(crate) fn ephemeral() -> Self {
        Self::start(&["--ephemeral", "--listen", "127.0.0.1:0"])
    }

    /// Starts a broker with these arguments and waits until it serves.
    pub(crate) fn start(arguments: &[&str]) -> Self {
        let mut log = tempfile::tempfile().unwrap();
        let mut process = highwater()
            .arg("dev")
            .args(arguments)
            .stdout(Stdio::piped())
            .stderr(log.try_clone().unwrap())
            .spawn()
            .unwrap();
        let mut first_line = String::new();
        BufReader::new(process.stdout.as_mut().unwrap())
            .read_line(&mut first_line)
            .unwrap();
        let Some(address) = first_line.strip_prefix("ready ") else {
            let mut written = String::new();
            log.seek(SeekFrom::Start(0)).unwrap();
            log.read_to_string(&mut written).unwrap();
            panic!("the first line is `ready HOST:PORT`, not {first_line:?}: {written}");
        };
        let address = address.trim_end().to_owned();
        Self {
            process,
            address,
            log,
        }
    }

    /// `HOST:PORT`.
    pub(crate) fn address(&self) -> &str {
        &self.address
    }

    /// `HOST:PORT` of the first broker's Kafka listener, which it names on stderr once it is ready.
    pub(crate) fn kafka_address(&self) -> String {
        self.address_after("bootstrap.servers=")
    }

    /// The first address that follows `label` on its stderr.
    pub(crate) fn address_after(&self, label: &str) -> String {
        let deadline = Instant::now() + Duration::from_secs(60);
        loop {
            let mut log = vec![0; 64 << 10];
            let length = self.log.read_at(&mut log, 0).unwrap();
            let log = String::from_utf8_lossy(&log[..length]);
            if let Some((_, addresses)) = log.split_once(label)
                && let Some((first, _)) = addresses.split_once([',', '\n'])
            {
                return first.to_owned();
            }
            assert!(Instant::now() < deadline, "no {label}: {log}");
            std::thread::sleep(Duration::from_millis(10));
        }
    }

    /// Of its process.
    pub(crate) fn id(&self) -> u32 {
        self.process.id()
    }

    /// Sends SIGTERM and waits for the end.
    pub(crate) fn stop(mut self) -> ExitStatus {
        let id = i32::try_from(self.process.id()).unwrap();
        let id = rustix::process::Pid::from_raw(id).unwrap();
        rustix::process::kill_process(id, rustix::process::Signal::TERM).unwrap();
        self.process.wait().unwrap()
    }

    /// Sends SIGKILL and waits for the end.
    pub(crate) fn kill(mut self) {
        self.process.kill().unwrap();
        self.process.wait().unwrap();
    }
}

impl Drop for DevBroker {
    fn drop(&mut self) {
        // Fails only when the process has ended already.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
