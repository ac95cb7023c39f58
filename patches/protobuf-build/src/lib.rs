//! Replaces the crate `protobuf-build` in the build script of `raft-proto`, its only user here.
//!
//! The original runs `protoc`. This crate writes code that was generated beforehand, and has only
//! the calls that the build script makes. See `docs/decisions/0062-no-build-runs-protoc.md`.

use std::path::PathBuf;
use std::{env, fs};

#[cfg(test)]
mod tests;

/// The definitions that [`GENERATED`] was generated from.
const DEFINITIONS: &str = include_str!("../generated/eraftpb.proto");
const GENERATED: &str = include_str!("../generated/eraftpb.rs");

/// Provides the module `eraftpb` to the crate whose build script is running.
#[derive(Debug, Default)]
pub struct Builder {
    proto_dir: PathBuf,
}

impl Builder {
    /// A builder that looks for `eraftpb.proto` in the current directory.
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets the directory that contains `eraftpb.proto`.
    pub fn search_dir_for_protos(&mut self, proto_dir: &str) -> &mut Self {
        self.proto_dir = proto_dir.into();
        self
    }

    /// Does nothing, because no imports are resolved.
    pub fn includes(&mut self, _directories: &[String]) -> &mut Self {
        self
    }

    /// Does nothing, because no imports are resolved.
    pub fn include_google_protos(&mut self) -> &mut Self {
        self
    }

    /// Writes the module into `$OUT_DIR/protos`.
    ///
    /// # Panics
    /// If the crate's definitions are not those that the code was generated from, or if a file
    /// cannot be read or written.
    pub fn generate(&self) {
        let path = self.proto_dir.join("eraftpb.proto");
        let definitions = fs::read_to_string(&path)
            .unwrap_or_else(|error| panic!("cannot read {}: {error}", path.display()));
        assert!(
            definitions.lines().eq(DEFINITIONS.lines()),
            "{} differs from the file that the checked-in code was generated from: copy it to \
             patches/protobuf-build/generated and run `HIGHWATER_UPDATE_PROTO=1 cargo test -p \
             protobuf-build`",
            path.display()
        );

        let out_dir = env::var_os("OUT_DIR").expect("cargo sets OUT_DIR for a build script");
        let protos = PathBuf::from(out_dir).join("protos");
        fs::create_dir_all(&protos)
            .and_then(|()| fs::write(protos.join("mod.rs"), "pub mod eraftpb;\n"))
            .and_then(|()| fs::write(protos.join("eraftpb.rs"), GENERATED))
            .unwrap_or_else(|error| panic!("cannot write to {}: {error}", protos.display()));
    }
}
