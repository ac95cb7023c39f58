use base64::prelude::{BASE64_STANDARD as BASE64, Engine as _};
use proptest::prelude::*;

use super::*;

/// A block that OpenSSL wrote, by the name on the line before it.
pub(crate) fn sample(name: &str) -> String {
    let mut samples = include_str!("openssl_samples.pem").split("sample: ");
    let found = samples.find_map(|sample| sample.strip_prefix(name)?.strip_prefix('\n'));
    found.expect(name).to_owned()
}

pub(crate) fn der(name: &str) -> Vec<u8> {
    let sample = sample(name);
    let lines = sample.lines().filter(|line| !line.starts_with('-'));
    BASE64.decode(String::from_iter(lines)).unwrap()
}

pub(crate) fn utf_16(text: &str) -> Vec<u8> {
    let units = "\u{feff}".encode_utf16().chain(text.encode_utf16());
    units.flat_map(u16::to_le_bytes).collect()
}

fn chain_of(certificate: impl AsRef<[u8]>, key: impl AsRef<[u8]>) -> Vec<Vec<u8>> {
    let identity = Identity::parse(certificate.as_ref(), key.as_ref()).unwrap();
    identity.chain.iter().map(|one| one.to_vec()).collect()
}

#[test]
fn a_chain_is_read_however_it_was_saved() {
    let parts = ["leaf", "intermediate", "root", "leaf-key"].map(sample);
    let whole = parts.concat();
    let marked = parts.clone().map(|part| format!("\u{feff}{part}"));
    for content in [
        marked.concat().into_bytes(),
        utf_16(&whole),
        whole.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        whole.replace('\n', "\r\n").into_bytes(),
        whole.replace('\n', "\r").into_bytes(),
        whole.replace('\n', "\n    ").into_bytes(),
        whole.replace('\n', "\\n").into_bytes(),
        whole.replace('\n', "").into_bytes(),
        parts.join("Bag Attributes: für\n").into_bytes(),
    ] {
        let expected = ["leaf", "intermediate", "root"].map(der);
        assert_eq!(chain_of(&content, &content), expected);
    }
    assert_eq!(chain_of(der("leaf"), der("leaf-key")), [der("leaf")]);
}

#[test]
fn a_block_that_is_commented_out_is_not_trusted_and_is_no_damage() {
    let (root, leaf) = (sample("root"), sample("leaf"));
    let each_line = |mark: &str| {
        root.split_inclusive('\n')
            .flat_map(|line| [mark, line])
            .collect()
    };
    let comments: [String; 5] = [
        each_line("# "),
        each_line("  ;"),
        format!("//{root}"),
        root.replace("\n-----END", "\n#-----END")
            .replacen('-', "#-", 1),
        "# From -----BEGIN CERTIFICATE-----\n# to -----END CERTIFICATE-----\n".to_owned(),
    ];
    for comment in comments {
        let found = certificates(format!("{comment}{leaf}{comment}").as_bytes());
        assert_eq!(found, Ok(vec![der("leaf").into()]), "{comment}");
    }
}

#[test]
fn a_chain_in_any_order_is_sorted() {
    for names in [
        ["root", "intermediate", "leaf"],
        ["leaf", "root", "intermediate"],
        ["intermediate", "leaf", "root"],
    ] {
        let chain = chain_of(names.map(sample).concat(), sample("leaf-key"));
        assert_eq!(chain, ["leaf", "intermediate", "root"].map(der));
    }
}

#[test]
fn what_is_written_is_read_by_a_strict_parser() {
    use rustls::pki_types::pem::PemObject as _;
    let chain = certificates(sample("leaf").as_bytes()).unwrap();
    assert_eq!(encode_certificates(&chain), sample("leaf"));
    for name in ["leaf-key", "leaf-key-sec1", "rsa-key-pkcs1"] {
        let key = private_key(sample(name).as_bytes()).unwrap();
        let again = PrivateKeyDer::from_pem_slice(encode_key(&key).as_bytes());
        assert_eq!(again.unwrap(), key);
        assert_eq!(encode_key(&key), sample(name));
    }
}

#[test]
fn a_file_that_cannot_be_used_is_named_with_cause_and_cure() {
    let pem = |name| sample(name).into_bytes();
    let (leaf, key) = (pem("leaf"), pem("leaf-key"));
    let told = |certificate: &[u8], key: &[u8], at_fault, expected: [&str; 2]| {
        let (form, error) = Identity::parse(certificate, key).unwrap_err();
        let message = error.to_string();
        assert_eq!(form, at_fault, "{message}");
        assert!(
            expected.iter().all(|one| message.contains(one)),
            "{message}"
        );
    };
    let headless = [&leaf[..], &pem("root")[3..]].concat();
    for (certificate, expected) in [
        (key.clone(), ["a private key where", "swapped"]),
        (pem("request"), ["signing request", "CA sign"]),
        (pem("pkcs7"), ["PKCS #7", "-print_certs"]),
        (der("pkcs7"), ["PKCS #7", "-inform DER"]),
        (der("pkcs12"), ["PKCS #12", "-nokeys"]),
        (b"\xfe\xed\xfe\xed\0".to_vec(), ["Java", "keytool"]),
        (pem("leaf-version-1"), ["version 1", "-extfile"]),
        (pem("root"), ["does not belong", "key"]),
        (leaf[..200].to_vec(), ["block 1 is cut off", "again"]),
        (headless, ["block 2 is cut off", "again"]),
    ] {
        told(&certificate, &key, Form::Certificate, expected);
    }
    let encrypted = ["is encrypted", "openssl pkey"];
    for (key, expected) in [
        (leaf.clone(), ["a certificate where", "swapped"]),
        (pem("encrypted-pkcs8"), encrypted),
        (der("encrypted-pkcs8"), encrypted),
        (pem("encrypted-sec1"), encrypted),
        ([leaf.clone(), pem("encrypted-pkcs8")].concat(), encrypted),
        (der("pkcs12"), ["PKCS #12", "-nocerts"]),
        (pem("p521-key"), ["unsupported type", "P-256 or P-384"]),
        (pem("rsa-key-pkcs1"), ["unsupported type", "2048"]),
    ] {
        told(&leaf, &key, Form::PrivateKey, expected);
    }
}

#[test]
fn a_file_is_read_up_to_the_size_limit() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let read_with = |bytes: usize| {
        file.as_file().set_len(bytes as u64).unwrap();
        read(file.path()).map(|content| content.len())
    };
    assert_eq!(read_with(MAX_FILE_BYTES).unwrap(), MAX_FILE_BYTES);
    let error = read_with(MAX_FILE_BYTES + 1).unwrap_err();
    assert_eq!(error.to_string(), "the file is larger than 32 MiB");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn a_chain_that_is_cut_inside_a_block_is_never_taken_for_a_shorter_one(end in 11..400_usize) {
        let cut = sample("leaf") + &sample("intermediate")[..end];
        prop_assert_eq!(certificates(cut.as_bytes()), Err(Error::Damaged { block: 2 }));
    }
}
