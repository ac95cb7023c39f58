//! How an operator accepts the losses of a data directory.

/// The command that accepts the losses in the data directory of a stopped broker.
pub fn repair_command(data_dir: &str) -> String {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"/._-+:@%,".contains(&byte);
    let quoted = if !data_dir.is_empty() && data_dir.bytes().all(is_plain) {
        data_dir.to_owned()
    } else {
        format!("'{}'", data_dir.replace('\'', r"'\''"))
    };
    format!("highwater-broker repair --data-dir {quoted} --accept-loss")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_can_be_pasted_into_a_shell() {
        assert_eq!(
            repair_command("/var/lib/highwater"),
            "highwater-broker repair --data-dir /var/lib/highwater --accept-loss"
        );
        assert_eq!(
            repair_command("it's here"),
            r"highwater-broker repair --data-dir 'it'\''s here' --accept-loss"
        );
    }
}
