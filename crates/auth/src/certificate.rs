//! Which user a client certificate names. Whether it is to be trusted is for TLS to verify.
//!
//! Distinguished names are written as Java writes them (RFC 2253), so that ACLs and mapping rules
//! from a Kafka cluster keep their meaning.

use std::str::FromStr;

use regex::Regex;
use rustls::pki_types::CertificateDer;
use webpki::EndEntityCert;
use x509_parser::asn1_rs::{Class, Tag, ToDer as _};
use x509_parser::x509::{AttributeTypeAndValue, RelativeDistinguishedName, X509Name};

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

/// The names in a certificate, and the end of its validity.
#[derive(Debug)]
pub struct Names {
    /// The subject, such as `CN=ada,OU=ops`.
    pub distinguished: String,
    /// The issuer, in the same form.
    pub issuer: String,
    /// The serial number in hexadecimal, as OpenSSL writes it.
    pub serial: String,
    /// The last second in which it is valid, since the Unix epoch.
    pub not_after: i64,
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

impl Names {
    /// `None` if the certificate cannot be parsed.
    pub fn of(certificate: &CertificateDer<'_>) -> Option<Self> {
        let (_, parsed) = x509_parser::parse_x509_certificate(certificate).ok()?;
        let parts = Vec::from_iter(parsed.subject().iter());
        let mut attributes = parts.iter().rev().flat_map(|part| part.iter());
        let common = attributes.find(|one| one.attr_type().to_id_string() == COMMON_NAME);
        let checked = EndEntityCert::try_from(certificate).ok();
        Some(Self {
            distinguished: write_name(parsed.subject()),
            issuer: write_name(parsed.issuer()),
            serial: hex(&parsed.serial.to_bytes_be()).to_uppercase(),
            not_after: parsed.validity().not_after.timestamp(),
            common: common.and_then(text).map(str::to_owned),
            uri: checked.and_then(|checked| checked.valid_uri_names().next().map(str::to_owned)),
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

/// A subject or an issuer, with its most specific part first.
pub(crate) fn write_name(name: &X509Name<'_>) -> String {
    let write = |part: &RelativeDistinguishedName<'_>| {
        Vec::from_iter(part.iter().map(write_attribute)).join("+")
    };
    let mut parts = Vec::from_iter(name.iter().map(write));
    parts.reverse();
    parts.join(",")
}

fn write_attribute(attribute: &AttributeTypeAndValue<'_>) -> String {
    let oid = attribute.attr_type().to_id_string();
    let keyword = KEYWORDS.iter().find(|(known, _)| *known == oid);
    let keyword = keyword.map(|(_, word)| *word);
    if let (Some(keyword), Some(text)) = (keyword, text(attribute)) {
        return format!("{keyword}={}", escape(text));
    }
    let der = attribute.attr_value().to_der_vec().unwrap_or_default();
    format!("{}=#{}", keyword.unwrap_or(&oid), hex(&der))
}

fn text<'a>(attribute: &AttributeTypeAndValue<'a>) -> Option<&'a str> {
    const STRINGS: [Tag; 4] = [
        Tag::Utf8String,
        Tag::PrintableString,
        Tag::Ia5String,
        Tag::TeletexString,
    ];
    let value = attribute.attr_value();
    let is_string = value.class() == Class::Universal && STRINGS.contains(&value.tag());
    str::from_utf8(value.data).ok().filter(|_| is_string)
}

fn hex(bytes: &[u8]) -> String {
    String::from_iter(bytes.iter().map(|byte| format!("{byte:02x}")))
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
    fn a_certificate_that_tls_refuses_can_still_be_named() {
        let names = Names::of(&crate::tls::tests::der("leaf-version-1").into()).unwrap();
        let told = [names.distinguished, names.issuer, names.serial];
        assert_eq!(told, ["CN=ada", "CN=intermediate", "03"]);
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
            let refusal = mapping.parse::<Mapping>().err();
            assert_eq!(refusal, Some(Malformed("invalid rules")), "{mapping}");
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
