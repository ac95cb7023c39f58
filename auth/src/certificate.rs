//! Which user a client certificate names. TLS has verified the certificate before it comes here.
//!
//! Distinguished names are written as Java writes them (RFC 2253), so that ACLs and mapping rules
//! from a Kafka cluster keep their meaning.

use std::str::FromStr;

use regex::Regex;
use rustls::pki_types::CertificateDer;
use webpki::EndEntityCert;
use yasna::models::TaggedDerValue;
use yasna::tags::{TAG_IA5STRING, TAG_PRINTABLESTRING, TAG_TELETEXSTRING, TAG_UTF8STRING};

use crate::Malformed;

const COMMON_NAME: &str = "2.5.4.3";
/// Other attributes are written as their number, with the value in hexadecimal.
const KEYWORDS: &[(&str, &str)] = &[
    (COMMON_NAME, "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("0.9.2342.19200300.100.1.1", "UID"),
    ("0.9.2342.19200300.100.1.25", "DC"),
];
/// One rule at the start of a list. A slash inside it is written `\/`.
const RULE_SYNTAX: &str =
    r"^\s*(?:DEFAULT|RULE:((?:\\.|[^\\/])*)/((?:\\.|[^\\/])*)/([LU]?))\s*(?:,|$)";

/// The names in a certificate.
#[derive(Debug)]
pub struct Names {
    /// The subject, such as `CN=ada,OU=ops`.
    pub distinguished: String,
    common: Option<String>,
    uri: Option<String>,
}

/// Which name is the user's.
#[derive(Debug)]
pub enum Mapping {
    /// `CN`: the most specific common name.
    CommonName,
    /// `DN`: the whole subject.
    DistinguishedName,
    /// `URI`: the first URI among the alternative names, as SPIFFE uses it.
    Uri,
    /// The first rule that matches the subject, in the syntax of `ssl.principal.mapping.rules`.
    Rules(Vec<Rule>),
}

/// `RULE:pattern/replacement/[LU]`, or `DEFAULT` for the subject itself.
#[derive(Debug)]
pub struct Rule {
    pattern: Regex,
    replacement: String,
    change_case: fn(&str) -> String,
}

struct Attribute {
    oid: String,
    value: TaggedDerValue,
}

impl Names {
    /// `None` if the certificate cannot be parsed.
    pub fn of(certificate: &CertificateDer<'_>) -> Option<Self> {
        let certificate = EndEntityCert::try_from(certificate).ok()?;
        let mut parts = parse_subject(certificate.subject()).ok()?;
        parts.reverse();
        let write = |part: &Vec<_>| Vec::from_iter(part.iter().map(Attribute::write)).join("+");
        let common = parts.iter().flatten().find(|one| one.oid == COMMON_NAME);
        Some(Self {
            distinguished: Vec::from_iter(parts.iter().map(write)).join(","),
            common: common.and_then(Attribute::text).map(str::to_owned),
            uri: certificate.valid_uri_names().next().map(str::to_owned),
        })
    }
}

impl Mapping {
    /// The user's name, if the certificate has one.
    pub fn user(&self, names: &Names) -> Option<String> {
        match self {
            Self::CommonName => names.common.clone(),
            Self::DistinguishedName => Some(names.distinguished.clone()),
            Self::Uri => names.uri.clone(),
            Self::Rules(rules) => rules
                .iter()
                .find_map(|rule| rule.apply(&names.distinguished)),
        }
    }
}

impl FromStr for Mapping {
    type Err = Malformed;

    fn from_str(text: &str) -> Result<Self, Malformed> {
        match text {
            "CN" => Ok(Self::CommonName),
            "DN" => Ok(Self::DistinguishedName),
            "URI" => Ok(Self::Uri),
            rules => Rule::parse_all(rules)
                .map(Self::Rules)
                .ok_or(Malformed("invalid rules")),
        }
    }
}

impl Rule {
    fn parse_all(mut text: &str) -> Option<Vec<Self>> {
        let (syntax, group) = (
            Regex::new(RULE_SYNTAX).ok()?,
            Regex::new(r"\$([0-9]+)").ok()?,
        );
        let mut rules = Vec::new();
        while rules.is_empty() || !text.is_empty() {
            let found = syntax.captures(text)?;
            let part = |number, default| found.get(number).map_or(default, |part| part.as_str());
            rules.push(Self {
                pattern: Regex::new(&format!("^(?:{})$", part(1, ".*"))).ok()?,
                // Without braces, `$1_x` would name a group called `1_x`.
                replacement: group
                    .replace_all(part(2, "$0"), "$${$1}")
                    .replace(r"\/", "/"),
                change_case: match part(3, "") {
                    "L" => str::to_lowercase,
                    "U" => str::to_uppercase,
                    _ => str::to_owned,
                },
            });
            text = &text[found[0].len()..];
        }
        Some(rules)
    }

    fn apply(&self, subject: &str) -> Option<String> {
        let mut user = String::new();
        self.pattern
            .captures(subject)?
            .expand(&self.replacement, &mut user);
        Some((self.change_case)(&user))
    }
}

/// `content` is the subject without the header of its sequence.
fn parse_subject(content: &[u8]) -> yasna::ASN1Result<Vec<Vec<Attribute>>> {
    let subject = yasna::construct_der(|writer| {
        writer.write_sequence(|inner| inner.next().write_der(content));
    });
    let attribute = |reader: yasna::BERReader<'_, '_>| {
        reader.read_sequence(|pair| {
            let oid = pair.next().read_oid()?.to_string();
            let value = pair.next().read_tagged_der()?;
            Ok(Attribute { oid, value })
        })
    };
    yasna::parse_ber(&subject, |all| {
        all.collect_sequence_of(|part| part.collect_set_of(attribute))
    })
}

impl Attribute {
    fn text(&self) -> Option<&str> {
        let strings = [
            TAG_UTF8STRING,
            TAG_PRINTABLESTRING,
            TAG_IA5STRING,
            TAG_TELETEXSTRING,
        ];
        let text = str::from_utf8(self.value.value()).ok();
        text.filter(|_| strings.contains(&self.value.tag()))
    }

    fn write(&self) -> String {
        let keyword = KEYWORDS
            .iter()
            .find(|(oid, _)| *oid == self.oid)
            .map(|(_, word)| *word);
        if let (Some(keyword), Some(text)) = (keyword, self.text()) {
            return format!("{keyword}={}", escape(text));
        }
        let der = yasna::construct_der(|writer| writer.write_tagged_der(&self.value));
        let hex = String::from_iter(der.iter().map(|byte| format!("{byte:02x}")));
        format!("{}=#{hex}", keyword.unwrap_or(&self.oid))
    }
}

fn escape(value: &str) -> String {
    let inner =
        value.len() - value.trim_start_matches(' ').len()..value.trim_end_matches(' ').len();
    let mut escaped = String::new();
    for (at, character) in value.char_indices() {
        if !inner.contains(&at) || ",=+<>#;\"\\".contains(character) {
            escaped.push('\\');
        }
        escaped.push(character);
    }
    escaped
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use rustls::pki_types::pem::PemObject as _;

    use super::*;

    /// Certificates, each after a line with what Java's `X500Principal.getName()` returns for it.
    const JAVA_NAMES: &str = include_str!("java_names.pem");

    fn certificates() -> Vec<CertificateDer<'static>> {
        CertificateDer::pem_slice_iter(JAVA_NAMES.as_bytes())
            .map(Result::unwrap)
            .collect()
    }

    #[test]
    fn subjects_are_written_as_java_writes_them() {
        let ours = certificates()
            .into_iter()
            .map(|one| Names::of(&one).unwrap().distinguished);
        let java = JAVA_NAMES
            .lines()
            .filter_map(|line| line.strip_prefix("subject: "));
        assert_eq!(Vec::from_iter(ours), Vec::from_iter(java));
    }

    #[test]
    fn each_mapping_finds_its_name() {
        let names = Names::of(&certificates()[0]).unwrap();
        for (mapping, user) in [
            ("CN", Some("Ada")),
            ("DN", Some("CN=Ada,CN=Users,OU=ops")),
            ("URI", Some("spiffe://test/ada")),
            (r"RULE:^CN=(.*?),.*OU=(.*)$/$2\/$1_x/L", Some("ops/ada_x")),
            ("RULE:CN=Bob,.*/b/, RULE:CN=([^,]*),.*/$1/U", Some("ADA")),
            (
                "RULE:CN=Ada/partly/,DEFAULT",
                Some("CN=Ada,CN=Users,OU=ops"),
            ),
            ("RULE:CN=Ada/partly/", None),
        ] {
            assert_eq!(
                mapping.parse::<Mapping>().unwrap().user(&names).as_deref(),
                user
            );
        }
        for mapping in ["", "cn", "RULE:a/b", "RULE:(/b/", "RULE:a/b/X", "DEFAULT,,"] {
            assert!(mapping.parse::<Mapping>().is_err(), "{mapping}");
        }
    }

    proptest! {
        #[test]
        fn damaged_certificates_cause_no_panic(which in 0..4_usize, at in 0..300_usize, byte: u8) {
            let mut der = certificates()[which].to_vec();
            der[at] = byte;
            drop(Names::of(&der.into()));
        }
    }
}
