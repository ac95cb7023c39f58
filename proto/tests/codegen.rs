//! Checks that `generated/` matches the `.proto` files. The code is checked in so that programs
//! need not build a Protocol Buffers compiler.

#![cfg(test)]

use std::fs;
use std::path::{Path, PathBuf};

use prost::Message;

#[path = "codegen/services.rs"]
mod services;

const PACKAGES: [&str; 2] = ["highwater.v1", "highwater.internal.v1"];

/// The services that get one of tonic's servers, for the fake brokers of tests. The broker itself
/// serves all methods from a table.
const FAKED_SERVICES: [&str; 6] = [
    "AdminService",
    "ClusterService",
    "FetchService",
    "GroupsService",
    "OffsetsService",
    "ProduceService",
];

fn files_below(folder: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            files.extend(files_below(&path));
        } else {
            files.push(path);
        }
    }
    files.sort();
    files
}

fn generate(out: &Path) {
    let mut files = files_below(Path::new("proto"));
    files.retain(|path| path.extension() == Some("proto".as_ref()));
    let mut descriptors = protox::compile(&files, ["proto"]).unwrap();
    fs::write(out.join("highwater.binpb"), descriptors.encode_to_vec()).unwrap();
    for package in PACKAGES {
        let code = services::generate(&descriptors, package);
        fs::write(out.join(format!("{package}.services.rs")), code).unwrap();
    }
    for file in &mut descriptors.file {
        file.service
            .retain(|service| FAKED_SERVICES.contains(&service.name()));
    }
    tonic_prost_build::configure()
        .build_client(false)
        .bytes(".")
        .codec_path("crate::rpc::SizedCodec")
        .out_dir(out)
        .compile_fds(descriptors)
        .unwrap();
}

#[test]
fn generated_code_matches_the_proto_files() {
    let fresh = tempfile::tempdir().unwrap();
    generate(fresh.path());
    for file in files_below(fresh.path()) {
        let checked_in = Path::new("generated").join(file.file_name().unwrap());
        if std::env::var_os("HIGHWATER_UPDATE_PROTO").is_some() {
            fs::copy(&file, &checked_in).unwrap();
        }
        assert!(
            fs::read(&file).unwrap() == fs::read(&checked_in).unwrap(),
            "{} is outdated: run this test with HIGHWATER_UPDATE_PROTO=1",
            checked_in.display()
        );
    }
}
