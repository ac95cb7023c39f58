//! The public API of the crates that applications use, read from the pages of `cargo doc`: they
//! show what macros make and what is re-exported, and name types without their private paths.
//!
//! `API_DOCS` names the folder with those pages. Without it the test is skipped, and says so.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use crate::releases;

/// Of the broker only these are promised. Its other public items are there for our own crates.
const OF_THE_BROKER: [&str; 6] = [
    "Addresses",
    "Broker",
    "BrokerBuilder",
    "Clock",
    "Connector",
    "Error",
];

/// Traits that a program has no way or no reason to name.
const UNNAMED: [&str; 5] = [
    " Drop for",
    " Freeze for",
    " StructuralPartialEq for",
    " UnsafeUnpin for",
    " Wire for",
];

#[test]
fn every_released_item_keeps_its_signature() {
    let Some(docs) = std::env::var_os("API_DOCS").map(PathBuf::from) else {
        return highwater_tests::skip("API_DOCS does not name the pages of `cargo doc`");
    };
    let mut lines = api(&docs, "highwater_client", |_| true);
    lines.extend(api(&docs, "highwater_streams", |_| true));
    let is_promised = |item: &str| OF_THE_BROKER.contains(&item);
    lines.extend(api(&docs, "highwater_broker", is_promised));
    releases::assert_kept("api.txt", &lines);
}

/// `PATH: DECLARATION` for each thing that a program may rely on.
fn api(docs: &Path, name: &str, is_promised: impl Fn(&str) -> bool) -> BTreeSet<String> {
    let read = |page: &str| std::fs::read_to_string(docs.join(name).join(page)).unwrap();
    let index = read("all.html");
    let mut lines = BTreeSet::new();
    for list in between(&index, "<ul class=\"all-items\">", "</ul>") {
        for link in between(list, "<a href=\"", "</a>") {
            let (page, item) = link.split_once("\">").unwrap();
            // The protos have their own test.
            if is_promised(item) && !item.starts_with("protocol::") {
                let promises = promises(&read(page)).into_iter();
                lines.extend(promises.map(|promise| format!("{name}::{item}: {promise}")));
            }
        }
    }
    lines
}

/// What the page of an item promises. Additions that break no program change none of these lines.
fn promises(page: &str) -> Vec<String> {
    // Those come with the foreign crates that happen to be in the build.
    let page = page.split("<h2 id=\"blanket-implementations\"").next();
    let page = page.unwrap();
    let mut declarations = between(page, "<pre class=\"rust item-decl\">", "</pre>");
    let mut promises = declared(&text(declarations.next().unwrap()));
    let mut is_inherent = true;
    for section in between(page, "<section id=\"", "</section>") {
        let Some((_, header)) = section.split_once("class=\"code-header\">") else {
            continue;
        };
        let header = text(header.split("</h").next().unwrap());
        if section.starts_with("impl-") {
            is_inherent = !header.contains(" for ");
            if !UNNAMED.iter().any(|name| header.contains(name)) {
                promises.push(header);
            }
        } else if is_inherent || section.starts_with("associatedtype.") {
            promises.extend(as_async(&header));
            promises.push(header);
        }
    }
    let fields = between(page, "class=\"structfield section-header\">", "</code>");
    promises.extend(fields.map(|field| text(field.split_once("<code>").unwrap().1)));
    for field in between(page, "sub-variant-field\"><span id=\"variant.", "</code>") {
        let variant = field.split('.').next().unwrap();
        let field = text(field.split_once("<code>").unwrap().1);
        promises.push(format!("{variant}.{field}"));
    }
    // A program cannot name a trait that a type lacks.
    promises.retain(|promise| !promise.contains(" !"));
    promises
}

/// The `async fn` that a function stands for if it returns a future: programs call both alike.
fn as_async(header: &str) -> Option<String> {
    let (call, output) = header
        .strip_prefix("pub fn ")?
        .split_once(" -> impl Future<Output = ")?;
    Some(format!(
        "pub async fn {call} -> {}",
        output.strip_suffix('>')?
    ))
}

/// A type that programs can build or match in full may not grow, and a trait may not require more.
/// The members of all others are promised one by one.
fn declared(declaration: &str) -> Vec<String> {
    let Some((head, _)) = declaration.split_once('{') else {
        return vec![declaration.to_owned()];
    };
    let may_grow = head.contains("#[non_exhaustive]") || declaration.contains("/* private fields");
    let fixed = match declaration.split_once("// Provided") {
        _ if may_grow => head,
        Some((required, _)) => required,
        None if head.contains("trait ") => declaration.trim_end_matches('}'),
        None => declaration,
    };
    vec![fixed.trim().to_owned()]
}

fn between<'a>(text: &'a str, start: &'a str, end: &'a str) -> impl Iterator<Item = &'a str> {
    let parts = text.split(start).skip(1);
    parts.filter_map(move |part| Some(part.split_once(end)?.0))
}

/// What a browser shows, on one line however rustdoc has wrapped it.
fn text(html: &str) -> String {
    let html = html.replace("<div", " <div").replace("</div>", "</div> ");
    let toggles: Vec<_> = between(&html, "<summary", "</summary>").collect();
    let html = (toggles.iter()).fold(html.clone(), |html, toggle| html.replace(toggle, ">"));
    let pieces = html.split('<');
    let plain: String = pieces
        .map(|piece| piece.split_once('>').map_or(piece, |(_, text)| text))
        .collect();
    let words: Vec<_> = plain.split_whitespace().collect();
    let line = words.join(" ").replace(" ⓘ", "");
    let line = line.replace("( ", "(").replace(", )", ")");
    let line = line.replace("&lt;", "<").replace("&gt;", ">");
    line.replace("&#39;", "'").replace("&amp;", "&")
}

#[test]
fn only_additions_that_break_programs_change_a_declaration() {
    let is_kept = |old, new| declared(old) == declared(new);
    assert!(!is_kept("pub enum E { A, }", "pub enum E { A, B, }"));
    assert!(!is_kept(
        "pub struct S { pub a: u8, }",
        "pub struct S { pub a: u8, pub b: u8, }"
    ));
    assert!(is_kept(
        "#[non_exhaustive] pub enum E { A, }",
        "#[non_exhaustive] pub enum E { A, B, }"
    ));
    let required = "pub trait T { // Required method fn a(); }";
    assert!(!is_kept(
        required,
        "pub trait T { // Required method fn a(); fn b(); }"
    ));
    assert!(is_kept(
        required,
        "pub trait T { // Required method fn a(); // Provided method fn b() { ... } }"
    ));
}
