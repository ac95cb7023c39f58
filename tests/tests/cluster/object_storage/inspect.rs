//! What `highwater-broker inspect` says of a log with evicted records, and of their objects.

use highwater_client::Offset;
use highwater_kit::wait_until;

use super::mock::Mock;
use super::site::Site;

#[test]
fn inspect_tells_an_eviction_from_a_trim_and_shows_the_objects_of_the_bucket() {
    let bucket = Mock::start();
    let (mut site, _) = Site::filled(&bucket, 1);
    site.produce(32);
    site.until_evicted();
    let find = |part: &str| bucket.paths().into_iter().rfind(|it| it.contains(part));
    wait_until("a page", || find(".page").is_some());
    let trimming = site.admin.trim_partition("t", 0, Some(Offset(2)));
    site.run(trimming).unwrap();
    let point = site.point();
    site.scene.cluster.terminate(1).unwrap();

    let broker = site.scene.cluster.broker(1);
    let data_dir = broker.data_dir().to_str().unwrap();
    let inspected = broker.run(&["inspect", "--data-dir", data_dir]).unwrap();
    let expected = "log start offset 33\n    that is an eviction: the partition starts at offset \
                    2, and the bucket has its records below offset 33\n";
    assert!(inspected.stdout.contains(expected), "{inspected:?}");

    let object = |part: &str| bucket.object(&find(part).unwrap());
    let file = tempfile::NamedTempFile::new().unwrap();
    let inspect = |bytes: &[u8]| {
        std::fs::write(file.path(), bytes).unwrap();
        let path = file.path().to_str().unwrap();
        broker.run(&["inspect", "--object", path]).unwrap()
    };
    let [fifth, sixth] = [5, 6].map(|offset: u64| object(&format!("/{offset:020}-")));
    let root = format!("root of restore point {} of cluster ", point.number);
    for (bytes, words) in [
        (fifth.clone(), ".chunk: offsets 5 to 6, "),
        // As in a pack.
        ([fifth.clone(), sixth].concat(), ".chunk: offsets 5 to 6, "),
        (object(".page"), ".chunk: offsets 31 to 32, "),
        (object("/roots/"), root.as_str()),
    ] {
        let inspected = inspect(&bytes);
        assert!(inspected.status.success(), "{inspected:?}");
        assert!(inspected.stdout.contains(words), "{inspected:?}");
    }
    let mut damaged = fifth.clone();
    damaged[500] ^= 1;
    for bytes in [damaged, fifth[100..].to_vec(), Vec::new()] {
        let inspected = inspect(&bytes);
        assert_eq!(inspected.status.code(), Some(1), "{inspected:?}");
        assert!(inspected.stderr.contains("is corrupt"), "{inspected:?}");
    }
}
