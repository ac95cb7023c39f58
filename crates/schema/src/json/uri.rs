//! URIs as mere names: resolved by section 5.2 of RFC 3986, and never opened.

/// `reference` as seen from `base`, which may be relative itself. Neither has a fragment.
pub(super) fn resolve(base: &str, reference: &str) -> String {
    let (base_scheme, base_authority, base_path) = split(base);
    let (scheme, authority, path) = split(reference);
    let (scheme, authority, directory) = match (scheme, authority) {
        _ if reference.is_empty() => return base.to_owned(),
        ("", "") if path.starts_with('/') => (base_scheme, base_authority, ""),
        ("", "") => {
            let root = if base_authority.is_empty() { "" } else { "/" };
            let directory = base_path.rfind('/').map_or(root, |end| &base_path[..=end]);
            (base_scheme, base_authority, directory)
        }
        ("", _) => (base_scheme, authority, ""),
        _ => (scheme, authority, ""),
    };
    let path = without_dots(&[directory, path].concat());
    [scheme, authority, &path].concat()
}

/// The URI before `#`, and the fragment behind it.
pub(super) fn split_fragment(uri: &str) -> (&str, &str) {
    uri.split_once('#').unwrap_or((uri, ""))
}

/// Such as `http:`, `//host` and `/path`.
fn split(uri: &str) -> (&str, &str, &str) {
    let colon = uri
        .find([':', '/'])
        .filter(|&end| uri[end..].starts_with(':'));
    let (scheme, rest) = uri.split_at(colon.map_or(0, |colon| colon + 1));
    let host = rest.strip_prefix("//");
    let length = host.map_or(0, |host| 2 + host.find('/').unwrap_or(host.len()));
    let (authority, path) = rest.split_at(length);
    (scheme, authority, path)
}

fn without_dots(path: &str) -> String {
    let mut segments = Vec::new();
    for segment in path.split('/') {
        match segment {
            "." => {}
            ".." if segments == [""] => {}
            ".." => drop(segments.pop()),
            _ => segments.push(segment),
        }
    }
    segments.join("/")
}
