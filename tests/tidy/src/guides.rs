//! Keeps the guides readable. What does not fit these limits needs a heading, a list or a place in
//! the reference, and not fewer words.

use crate::{GUIDES, pages_in};

const MAX_WORDS_OF_A_PARAGRAPH: usize = 100;
const MAX_WORDS_OF_A_CELL: usize = 30;

/// Words that readers do not know, each with the usual term.
const PRIVATE_WORDS: &[(&str, &str)] = &[
    ("anew", "again"),
    ("changes of thread", "context switches"),
    ("clock in doubt", "untrusted clock"),
    ("for good", "permanently"),
    ("kafka's clients", "Kafka clients"),
    ("kafka's port", "the Kafka listener"),
    ("mend", "fix"),
    ("mended", "fixed"),
    ("mends", "fixes"),
    ("moved topic", "repartition topic"),
    ("moved topics", "repartition topics"),
    ("set aside", "send to the dead-letter topic"),
    ("state log", "changelog"),
    ("stayed behind", "was not replicated"),
    ("verdict", "acknowledgement"),
    ("verdicts", "acknowledgements"),
    ("way back", "failback, or downgrade"),
    ("withheld", "CPU steal"),
];

const OLD_VERSIONS: &[&str] = &["0.1.0", "0.1.1", "0.1.2"];

/// The paragraphs, list items, headings and table rows of a page, without its blocks of code.
fn blocks(page: &str) -> Vec<String> {
    let mut blocks = vec![String::new()];
    let mut is_code = false;
    for line in page.lines().map(str::trim) {
        let is_fence = line.starts_with("```");
        is_code ^= is_fence;
        let after_number = line.trim_start_matches(|c: char| c.is_ascii_digit());
        let begins_block = line.is_empty()
            || line.starts_with(['#', '|'])
            || line.starts_with("- ")
            || after_number.starts_with(". ");
        if begins_block || is_fence {
            blocks.push(String::new());
        }
        if let Some(block) = blocks.last_mut().filter(|_| !is_code && !is_fence) {
            block.push_str(line);
            block.push(' ');
        }
    }
    blocks
}

/// Fails with all the complaints that `check` has about the blocks of the guides.
fn assert_no_complaints(check: impl Fn(&str, &str) -> Option<String>) {
    let mut complaints = Vec::new();
    for (name, text) in pages_in(GUIDES) {
        for block in blocks(&text) {
            if let Some(complaint) = check(&name, &block) {
                let start: String = block.chars().take(60).collect();
                complaints.push(format!("{name}: {complaint}: {start}"));
            }
        }
    }
    assert!(complaints.is_empty(), "\n{}", complaints.join("\n"));
}

#[test]
fn a_page_is_divided_at_blank_lines_items_rows_and_code() {
    let page = "a\nb\n\n- c\n  d\n1. e\n   ```sh\n   f\n\n   ```\n   g\n| h |\n";
    let blocks = blocks(page);
    let blocks: Vec<_> = blocks.iter().map(|block| block.trim()).collect();
    let blocks: Vec<_> = blocks.into_iter().filter(|it| !it.is_empty()).collect();
    assert_eq!(blocks, ["a b", "- c d", "1. e", "g", "| h |"]);
}

#[test]
fn paragraphs_and_table_cells_are_short() {
    assert_no_complaints(|_, block| {
        let words = |text: &str| text.split_whitespace().count();
        if block.starts_with('|') {
            let longest = block.split(" | ").map(words).max()?;
            (longest > MAX_WORDS_OF_A_CELL).then(|| format!("a cell of {longest} words"))
        } else {
            let count = words(block);
            (count > MAX_WORDS_OF_A_PARAGRAPH).then(|| format!("a paragraph of {count} words"))
        }
    });
}

#[test]
fn guides_use_the_usual_terms() {
    assert_no_complaints(|_, block| {
        let outside_code: String = block.split('`').step_by(2).collect();
        let is_separator = |c: char| !c.is_alphanumeric() && c != '\'';
        let words = format!(" {} ", outside_code.replace(is_separator, " ")).to_lowercase();
        let mut private_words = PRIVATE_WORDS.iter();
        let (ours, usual) = private_words.find(|(ours, _)| words.contains(&format!(" {ours} ")))?;
        Some(format!("write \"{usual}\" for \"{ours}\""))
    });
}

#[test]
fn only_the_pages_on_upgrades_name_old_versions() {
    assert_no_complaints(|page, block| {
        let version = OLD_VERSIONS.iter().find(|it| block.contains(**it))?;
        (!page.contains("upgrade")).then(|| format!("it names {version}"))
    });
}
