//! Real S3 servers on loopback, each with the bucket `logs`.
//!
//! `GARAGE`, `SEAWEEDFS` or `MINIO` names the program of one. The first that is set counts.

use std::ffi::OsStr;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use highwater_kit::process::Setup;
use highwater_kit::skip;
use highwater_kit::{ReservedPort, wait_for};
use rustix::process::Signal;

use super::{SECRET, with_s3};
use crate::cluster::group_processes::Member;

/// An access key of the form that Garage asks for.
pub(super) const KEY: &str = "GK123456781234567812345678";

/// Starts a program in a folder. It serves S3 at the first port, and may use the others.
type Start = fn(&OsStr, &Path, &[ReservedPort]) -> Member;

const SERVERS: [(&str, Start); 3] = [
    ("GARAGE", garage),
    ("SEAWEEDFS", seaweedfs),
    ("MINIO", minio),
];

/// A server, which may not answer yet. Dropping it kills it.
pub(crate) struct Server {
    process: Member,
    ports: [ReservedPort; 8],
    data: tempfile::TempDir,
}

impl Server {
    /// `None` if the test is to be skipped.
    pub(crate) fn start() -> Option<Self> {
        let mut all = SERVERS.into_iter();
        let named = all.find_map(|(variable, start)| Some((std::env::var_os(variable)?, start)));
        let Some((program, start)) = named else {
            skip("MINIO does not name the program of a MinIO server");
            return None;
        };
        let data = tempfile::tempdir().unwrap();
        let ports = [(); 8].map(|()| ReservedPort::new());
        Some(Self {
            process: start(&program, data.path(), &ports),
            ports,
            data,
        })
    }

    pub(super) fn address(&self) -> SocketAddr {
        self.ports[0].address()
    }

    /// The folder in which MinIO keeps the bucket's objects; that of all data for other servers.
    pub(super) fn folder(&self) -> PathBuf {
        let bucket = self.data.path().join("logs");
        if bucket.exists() {
            return bucket;
        }
        self.data.path().to_owned()
    }

    pub(super) fn signal(&self, signal: Signal) {
        self.process.signal(signal);
    }

    pub(crate) fn setup(&self) -> Setup {
        with_s3(self.address(), KEY).set("remote.request_timeout_ms", 2_000)
    }
}

fn minio(program: &OsStr, data: &Path, ports: &[ReservedPort]) -> Member {
    std::fs::create_dir(data.join("logs")).unwrap();
    let server = Command::new(program)
        .args(["server", "--quiet", "--address"])
        .arg(ports[0].address().to_string())
        .arg("--certs-dir")
        .args([data.join(".certs"), data.to_owned()])
        .envs([("MINIO_UPDATE", "off"), ("MINIO_BROWSER", "off")])
        .envs([("MINIO_ROOT_USER", KEY), ("MINIO_ROOT_PASSWORD", SECRET)])
        .stdout(Stdio::null())
        .spawn();
    Member(server.unwrap())
}

fn garage(program: &OsStr, data: &Path, ports: &[ReservedPort]) -> Member {
    let (s3, rpc) = (ports[0].address(), ports[1].address());
    let config = format!(
        r#"metadata_dir = "meta"
data_dir = "data"
replication_factor = 1
rpc_bind_addr = "{rpc}"
rpc_public_addr = "{rpc}"
rpc_secret = "{SECRET}"
s3_api = {{ s3_region = "us-east-1", api_bind_addr = "{s3}" }}
"#
    );
    std::fs::write(data.join("garage.toml"), config).unwrap();
    let command = |arguments: &str| {
        let mut command = Command::new(program);
        command.args(arguments.split(' ')).current_dir(data);
        command.envs([("GARAGE_CONFIG_FILE", "garage.toml"), ("RUST_LOG", "error")]);
        command
    };
    // Each fails until the server is ready for it.
    let run = |arguments: &str| {
        wait_for(arguments, || {
            let output = command(arguments).output().unwrap();
            let printed = String::from_utf8(output.stdout).unwrap();
            output.status.success().then_some(printed)
        })
    };
    let server = Member(command("server").spawn().unwrap());
    let node = run("node id --quiet");
    let id = node.split('@').next().unwrap();
    run(&format!("layout assign --zone a --capacity 1G {id}"));
    run("layout apply --version 1");
    run(&format!("key import --yes {KEY} {SECRET}"));
    run("bucket create logs");
    run(&format!("bucket allow --read --write --key {KEY} logs"));
    server
}

/// It makes the bucket with the first put, and can take ten seconds for the next. No option turns
/// off its master's status page, or moves the sockets `/tmp/seaweedfs-*.sock` that it leaves.
fn seaweedfs(program: &OsStr, data: &Path, ports: &[ReservedPort]) -> Member {
    const OPTIONS: &str = "-logtostderr server -dir=. -ip=127.0.0.1 -master.telemetry=false \
                           -disableHttp -s3 -s3.iam=false -s3.port.iceberg=0 \
                           -filer.localSocket=filer.sock -s3.localSocket=s3.sock \
                           -volume.minFreeSpace=0";
    let parts = ["s3", "master", "volume", "filer"].into_iter();
    let options = parts.flat_map(|part| [format!("-{part}.port"), format!("-{part}.port.grpc")]);
    let with_port =
        |(option, port): (String, &ReservedPort)| format!("{option}={}", port.address().port());
    let server = Command::new(program)
        .args(OPTIONS.split(' '))
        .args(options.zip(ports).map(with_port))
        .current_dir(data)
        .env("AWS_ACCESS_KEY_ID", KEY)
        .env("AWS_SECRET_ACCESS_KEY", SECRET)
        // With a key, its volume server has no console.
        .env("WEED_JWT_SIGNING_KEY", SECRET)
        .stderr(Stdio::null())
        .spawn();
    Member(server.unwrap())
}
