//! Text from others, made safe for a terminal: control characters are shown, not obeyed.

use std::fmt::Write;

/// `bytes` with control characters and invalid UTF-8 written as escapes, such as `\x1b`. Tabs and
/// line feeds stay. JSON stays JSON: what it leaves unescaped is written as `\u009b`.
pub fn visible(bytes: &[u8]) -> String {
    const CANNOT_FAIL: &str = "writing to a String cannot fail";
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            match u32::from(character) {
                code @ (0..=8 | 0x0b..=0x1f) => write!(text, "\\x{code:02x}").expect(CANNOT_FAIL),
                // The last two ranges change the direction of the text that follows.
                code @ (0x7f..=0x9f | 0x202a..=0x202e | 0x2066..=0x2069) => {
                    write!(text, "\\u{code:04x}").expect(CANNOT_FAIL);
                }
                _ => text.push(character),
            }
        }
        for byte in chunk.invalid() {
            write!(text, "\\x{byte:02x}").expect(CANNOT_FAIL);
        }
    }
    text
}

/// The same for a cell of a table, which tabs and line feeds would break.
pub(crate) fn visible_cell(text: String) -> String {
    if text.bytes().all(|byte| matches!(byte, b' '..=b'~')) {
        return text;
    }
    visible(text.as_bytes())
        .replace('\n', "\\n")
        .replace('\t', "\\t")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Table;

    #[test]
    fn control_characters_are_shown() {
        for (bytes, shown) in [
            (&b"\x1b[31mred\x07"[..], r"\x1b[31mred\x07"),
            (b"over\rwritten\x08\0", r"over\x0dwritten\x08\x00"),
            (b"\x9b2J", r"\x9b2J"),
            ("\u{9b}2J\u{202e}".as_bytes(), r"\u009b2J\u202e"),
            ("Zürich\t東京\n".as_bytes(), "Zürich\t東京\n"),
        ] {
            assert_eq!(visible(bytes), shown);
        }
    }

    #[test]
    fn a_name_cannot_add_rows_to_a_table() {
        let mut table = Table::new(["GROUP"]);
        table.row([&"a\nb\x1b[2J"]);
        assert_eq!(table.to_string(), "GROUP\na\\nb\\x1b[2J\n");
    }
}
