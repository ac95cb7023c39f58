//! Keeps the generated pages of the manual current. With `HIGHWATER_UPDATE_DOCS=1`, the functions
//! rewrite a page instead of comparing it. Pages are named by their paths from the workspace.

use std::path::{Path, PathBuf};

const END: &str = "<!-- end -->\n";

fn path_of(page: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../..")
        .join(page)
}

/// Panics unless the whole page is `expected`.
pub fn assert_page(page: &str, expected: &str) {
    let path = path_of(page);
    if std::env::var_os("HIGHWATER_UPDATE_DOCS").is_some() {
        std::fs::write(&path, expected).expect(page);
    }
    assert!(
        std::fs::read_to_string(&path).expect(page) == expected,
        "{page} is stale: run this test with HIGHWATER_UPDATE_DOCS=1"
    );
}

/// Panics unless the page has `expected` between the comments `<!-- MARKER -->` and `<!-- end -->`.
pub fn assert_section(page: &str, marker: &str, expected: &str) {
    let written = std::fs::read_to_string(path_of(page)).expect(page);
    let begin = format!("<!-- {marker} -->\n");
    let (before, rest) = written.split_once(&begin).expect(&begin);
    let (_, after) = rest.split_once(END).expect(END);
    assert_page(page, &format!("{before}{begin}{expected}{END}{after}"));
}
