//! Object storage.

use std::path::{Path, PathBuf};

use http::Uri;

use super::auth::safe_url;
use super::check::Check;
use super::setting::settings;

settings! {
    /// Object storage.
    pub struct RemoteConfig {
        /// The cluster's bucket, which must be the same on every broker: `s3://BUCKET/PREFIX`,
        /// `gs://...`, `az://CONTAINER/PREFIX`, or a directory that all brokers share. If empty,
        /// object storage is not used.
        pub url: String = String::new();
        /// Whether topics that do not set `remote.storage.enable` are uploaded.
        pub enable_by_default: bool = true;
        /// URL of the storage service, such as a MinIO server. If empty, the cloud provider's
        /// standard endpoint is used.
        pub endpoint: String = String::new();
        /// Region of an S3 bucket. If empty, the value of `AWS_REGION` is used, or else
        /// `us-east-1`.
        pub region: String = String::new();
        /// PEM file with the CAs to trust for the endpoint. If empty, the system's CAs are used.
        /// Other hosts, such as token services, may present a certificate from either set of CAs.
        pub ca: PathBuf = PathBuf::new();
        /// Source of the credentials. With `environment`, they must be in the cloud provider's
        /// usual environment variables. With `instance`, the broker may also query the metadata
        /// service of its machine or container.
        pub credentials: String = "environment".to_owned();
        /// Size of a chunk, the object in which records are uploaded. Each chunk is uploaded with
        /// one request.
        pub chunk_bytes: u64 = 16 << 20, in 1 << 10..=256 << 20;
        /// The longest time that a record waits for its chunk to fill. After this time, a smaller
        /// chunk is uploaded.
        pub upload_interval_ms: u64 = 3_600_000, in 1..=365 * 86_400_000;
        /// Memory for uploads. A chunk needs twice its size, because the broker reads it back after
        /// the upload.
        pub upload_memory_bytes: u64 = 128 << 20, in 1 << 20..=1 << 40;
        /// Rate limit for this broker's uploads while records are arriving. 0 means no limit.
        pub upload_bytes_per_second: u64 = 0, in 0..=1 << 40;
        /// Memory for data that is read from the bucket. With less memory, readers have to wait for
        /// each other.
        pub cache_bytes: u64 = 256 << 20, in 1 << 20..=1 << 40;
        /// Maximum number of concurrent requests to the bucket. Half of them are reserved for
        /// uploads and checks.
        pub max_requests: usize = 64, in 2..=4_096;
        /// How long a request to the bucket may take, including the transfer of a whole chunk.
        pub request_timeout_ms: u64 = 60_000, in 10..=3_600_000;
        /// Whether a new cluster waits to be restored if its bucket holds the backup of another
        /// cluster. While it waits, the new cluster accepts no topics, groups, producers or
        /// schemas.
        pub wait_for_restore: bool = true;
        /// Interval between the restore points of the backup. A restore does not include anything
        /// that was written after its restore point.
        pub point_interval_ms: u64 = 300_000, in 10..=7 * 86_400_000;
        /// How far back the backup reaches, as a multiple of `point_interval_ms`. The newest 12
        /// periodic restore points are kept, and every 12th of the older restore points. Deleted
        /// and expired records stay in the bucket for the same period.
        pub points_kept: u64 = 288, in 1..=10_000;
        /// How long the deletion of a topic waits for a final restore point of that topic. With 0,
        /// no final restore point is taken.
        pub delete_wait_ms: u64 = 20_000, in 0..=3_600_000;
        /// Interval between garbage collection passes, which delete the objects that no retained
        /// restore point needs.
        pub collect_interval_ms: u64 = 21_600_000, in 10..=30 * 86_400_000;
        /// Interval between checks for records to upload or to evict from the local disk.
        pub check_ms: u64 = 1_000, in 10..=60_000;
    }
}

/// Where a bucket is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Location<'a> {
    Cloud {
        cloud: Cloud,
        bucket: &'a str,
        /// What the names of all objects begin with; it may be empty.
        prefix: &'a str,
    },
    Directory(&'a Path),
}

/// The protocol of a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cloud {
    S3,
    Gcs,
    Azure,
}

impl RemoteConfig {
    /// `None` without a valid URL.
    pub fn location(&self) -> Option<Location<'_>> {
        let Some((scheme, rest)) = self.url.split_once(':').filter(|(it, _)| !it.contains('/'))
        else {
            // Anything else may be a bucket without its scheme.
            let is_path = ["/", "./", "../"].iter().any(|it| self.url.starts_with(it));
            return is_path.then(|| Location::Directory(Path::new(&self.url)));
        };
        let rest = rest.strip_prefix("//")?;
        let cloud = match scheme {
            "file" => {
                return rest
                    .starts_with('/')
                    .then(|| Location::Directory(Path::new(rest)));
            }
            "s3" => Cloud::S3,
            "gs" => Cloud::Gcs,
            "az" => Cloud::Azure,
            _ => return None,
        };
        let rest = rest.trim_end_matches('/');
        let is_word = |word: &str| {
            let is_plain = |it: u8| it.is_ascii_alphanumeric() || b"._-=".contains(&it);
            !matches!(word, "" | "." | "..") && word.bytes().all(is_plain)
        };
        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        rest.split('/').all(is_word).then_some(Location::Cloud {
            cloud,
            bucket,
            prefix,
        })
    }

    /// Whether credentials may come from a metadata service.
    pub fn asks_instance(&self) -> bool {
        self.credentials == "instance"
    }

    /// Whether topics are uploaded unless they say otherwise.
    pub fn is_default(&self) -> bool {
        self.enable_by_default && !self.url.is_empty()
    }

    pub(super) fn check(&self, check: &mut Check, is_insecure: bool) {
        // Such a URL may hold a secret.
        let shown = |url: &str| match url.contains(['@', '?']) {
            true => "a URL with `@` or `?`".to_owned(),
            false => format!("{url:?}"),
        };
        check.that(
            "remote.url",
            shown(&self.url),
            self.url.is_empty() || self.location().is_some(),
            "empty, a directory that begins with `/` or `./`, or a URL such as s3://bucket/prefix, \
             with s3, gs or az, whose names have only letters, digits and `._-=`",
        );
        let is_plain = |url: Uri| url.scheme_str() == Some("http");
        let is_allowed = safe_url(&self.endpoint).is_some()
            || is_insecure && self.endpoint.parse().is_ok_and(is_plain);
        check.that(
            "remote.endpoint",
            shown(&self.endpoint),
            self.endpoint.is_empty() || is_allowed && !self.endpoint.contains(['@', '?']),
            "empty, or an https URL without a password (http on loopback, or with `insecure`)",
        );
        check.that(
            "remote.credentials",
            // Someone may take it for the place of the secret.
            "something else",
            self.credentials == "environment" || self.asks_instance(),
            "`environment` or `instance`",
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_names_a_bucket_or_a_directory_and_a_mistyped_one_neither() {
        let cloud = |cloud, bucket, prefix| Location::Cloud {
            cloud,
            bucket,
            prefix,
        };
        let directory = |path| Location::Directory(Path::new(path));
        for (url, expected) in [
            ("s3://b/prod/eu/", Some(cloud(Cloud::S3, "b", "prod/eu"))),
            ("gs://b.c", Some(cloud(Cloud::Gcs, "b.c", ""))),
            ("az://b/", Some(cloud(Cloud::Azure, "b", ""))),
            ("/mnt/a:b", Some(directory("/mnt/a:b"))),
            ("./bucket", Some(directory("./bucket"))),
            ("bucket/prod", None),
            ("file:///mnt/b", Some(directory("/mnt/b"))),
            ("", None),
            ("s3:/b", None),
            ("s3://", None),
            ("s3://b//c", None),
            ("s3://b/../c", None),
            ("s3://key:secret@b", None),
            ("https://b.example", None),
            ("file://host/b", None),
        ] {
            let config = RemoteConfig {
                url: url.to_owned(),
                ..RemoteConfig::default()
            };
            assert_eq!(config.location(), expected, "{url}");
        }
    }

    #[test]
    fn plain_http_needs_loopback_or_insecure_and_no_error_shows_a_secret() {
        let problems = |endpoint: &str, insecure| {
            let mut config = crate::Config {
                insecure,
                ..Default::default()
            };
            config.remote.endpoint = endpoint.to_owned();
            config.validate().err().map(|error| error.to_string())
        };
        assert_eq!(problems("http://127.0.0.1:9000", false), None);
        assert_eq!(problems("http://minio:9000", true), None);
        assert!(problems("http://minio:9000", false).is_some());
        assert!(
            !problems("http://a:hush@minio", true)
                .unwrap()
                .contains("hush")
        );
    }
}
