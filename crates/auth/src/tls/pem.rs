//! Certificates, keys and revocation lists from the content of a file: PEM (RFC 7468) or DER.
//!
//! PEM is ASCII, so all other bytes are dropped before it is read. That covers byte-order marks,
//! UTF-16, and files that were joined from parts in different encodings. Line breaks and
//! indentation carry no meaning. A damaged block is an error; only one that is commented out is
//! skipped.

use base64::prelude::{BASE64_STANDARD as BASE64, Engine as _};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use zeroize::Zeroizing;

use super::Error;

const BEGIN: &str = "-----BEGIN ";
const END: &str = "-----END ";
const DASHES: &str = "-----";
const COMMENT_MARKS: [&str; 3] = ["#", ";", "//"];
/// The object identifiers of PKCS #7 begin with these bytes.
const PKCS_7: &[u8] = b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x07";

/// What a file or a block of it holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    /// An X.509 certificate.
    Certificate,
    /// A private key: PKCS #8, PKCS #1 or SEC 1.
    PrivateKey,
    /// A certificate revocation list.
    RevocationList,
    /// A private key under a password.
    EncryptedKey,
    /// A public key.
    PublicKey,
    /// A key in the format of OpenSSH.
    SshKey,
    /// A request for a certificate.
    SigningRequest,
    /// A certificate with the trust settings of OpenSSL.
    TrustedCertificate,
    /// A bundle of certificates (`.p7b`).
    Pkcs7,
    /// A key store (`.p12`, `.pfx`).
    Pkcs12,
    /// A key store of Java (`.jks`).
    JavaKeyStore,
}

impl Form {
    /// What it is called.
    pub fn name(self) -> &'static str {
        match self {
            Self::Certificate => "certificate",
            Self::PrivateKey => "private key",
            Self::RevocationList => "revocation list",
            Self::EncryptedKey => "private key that is encrypted",
            Self::PublicKey => "public key",
            Self::SshKey => "key of OpenSSH",
            Self::SigningRequest => "certificate signing request",
            Self::TrustedCertificate => "certificate with trust settings",
            Self::Pkcs7 => "PKCS #7 bundle",
            Self::Pkcs12 => "PKCS #12 key store",
            Self::JavaKeyStore => "Java key store",
        }
    }

    /// How to get from this form to the wanted one.
    pub(super) fn cure(self, wanted: Self) -> &'static str {
        match (self, wanted) {
            (Self::EncryptedKey, Self::PrivateKey) => {
                "decrypt it with `openssl pkey -in FILE -out NEW`, and keep NEW at mode 600"
            }
            (Self::PrivateKey | Self::EncryptedKey, Self::Certificate)
            | (Self::Certificate, Self::PrivateKey) => {
                "check whether the files of key and certificate are swapped"
            }
            (Self::SigningRequest, Self::Certificate) => {
                "have a CA sign it, and use the certificate that the CA returns"
            }
            (Self::TrustedCertificate, Self::Certificate) => {
                "convert it with `openssl x509 -in FILE -clrtrust -clrreject -out NEW`"
            }
            (Self::Pkcs7, Self::Certificate | Self::RevocationList) => {
                "convert it with `openssl pkcs7 -print_certs -in FILE -out NEW`, adding `-inform \
                 DER` if the file is binary"
            }
            (Self::Pkcs12, Self::PrivateKey) => {
                "extract the key with `openssl pkcs12 -in FILE -nocerts -nodes -out NEW`"
            }
            (Self::Pkcs12, Self::Certificate) => {
                "extract the certificates with `openssl pkcs12 -in FILE -nokeys -out NEW`"
            }
            (Self::JavaKeyStore, Self::Certificate | Self::PrivateKey) => {
                "convert it with `keytool -importkeystore -srckeystore FILE -destkeystore NEW.p12 \
                 -deststoretype PKCS12`, then `openssl pkcs12 -in NEW.p12 -nodes -out NEW`"
            }
            _ => "name another file",
        }
    }

    fn of_block(label: &str, body: &str) -> Option<Self> {
        Some(match label {
            "CERTIFICATE" | "X509 CERTIFICATE" => Self::Certificate,
            "X509 CRL" | "CRL" => Self::RevocationList,
            "ENCRYPTED PRIVATE KEY" => Self::EncryptedKey,
            "OPENSSH PRIVATE KEY" => Self::SshKey,
            "TRUSTED CERTIFICATE" => Self::TrustedCertificate,
            "PKCS7" | "CMS" => Self::Pkcs7,
            _ if body.contains("Proc-Type:") => Self::EncryptedKey,
            _ if label.ends_with("PRIVATE KEY") => Self::PrivateKey,
            _ if label.ends_with("PUBLIC KEY") => Self::PublicKey,
            _ if label.ends_with("CERTIFICATE REQUEST") => Self::SigningRequest,
            _ => return None,
        })
    }

    /// Tells binary forms apart by their first elements.
    fn of_binary(content: &[u8]) -> Option<Self> {
        if let [0xfe, 0xed, 0xfe, 0xed, ..] | [0xce, 0xce, 0xce, 0xce, ..] = content {
            return Some(Self::JavaKeyStore);
        }
        Some(match inside_sequence(content)? {
            [2, 1, 3, ..] => Self::Pkcs12,
            [2, 1, 0 | 1, ..] => Self::PrivateKey,
            first if first.starts_with(PKCS_7) => Self::Pkcs7,
            first => match inside_sequence(first)? {
                [6, ..] => Self::EncryptedKey,
                _ if webpki::anchor_from_trusted_cert(&content.into()).is_ok() => Self::Certificate,
                // Its version, or the signature algorithm if it is of version 1.
                [2, 1, 1, ..] | [0x30, ..] => Self::RevocationList,
                _ => return None,
            },
        })
    }
}

/// The certificates in a file, in its order; at least one.
///
/// # Errors
/// The file is damaged, or holds something else.
pub fn certificates(content: &[u8]) -> Result<Vec<CertificateDer<'static>>, Error> {
    let found = items(content, Form::Certificate)?;
    Ok(found.into_iter().map(CertificateDer::from).collect())
}

/// The first private key in a file.
///
/// # Errors
/// The file is damaged, or holds something else.
pub fn private_key(content: &[u8]) -> Result<PrivateKeyDer<'static>, Error> {
    let first = items(content, Form::PrivateKey)?.swap_remove(0);
    PrivateKeyDer::try_from(first).map_err(|_| Error::UnsupportedKey)
}

/// The items of one form in a file, as DER; at least one.
pub(crate) fn items(content: &[u8], wanted: Form) -> Result<Vec<Vec<u8>>, Error> {
    let text = ascii(content);
    let blocks = blocks(&text)?;
    let instead = |found: Option<Form>| match found {
        Some(found) => Error::OtherForm { wanted, found },
        None => Error::Missing(wanted),
    };
    if blocks.is_empty() {
        return match Form::of_binary(content) {
            Some(found) if found == wanted => Ok(vec![content.to_vec()]),
            found => Err(instead(found)),
        };
    }
    // A list in DER among lists in PEM would be lost, and its certificates accepted.
    if wanted == Form::RevocationList && content.iter().any(|byte| (1..=6).contains(byte)) {
        return Err(Error::Mixed);
    }
    let numbered = (1..).zip(&blocks);
    let found: Vec<_> = numbered
        .filter(|(_, (form, _))| *form == Some(wanted))
        .map(|(block, (_, body))| decode(body).ok_or(Error::Damaged { block }))
        .collect::<Result<_, _>>()?;
    if found.is_empty() {
        let mut forms = blocks.iter().filter_map(|(form, _)| *form);
        let encrypted = forms.clone().find(|form| *form == Form::EncryptedKey);
        return Err(instead(encrypted.or_else(|| forms.next())));
    }
    Ok(found)
}

/// Writes certificates in the strict form of PEM, which every library reads.
pub fn encode_certificates(certificates: &[CertificateDer<'_>]) -> String {
    let blocks = certificates.iter().map(|der| encode("CERTIFICATE", der));
    blocks.collect()
}

/// Likewise for a key.
pub fn encode_key(key: &PrivateKeyDer<'_>) -> String {
    let label = match key {
        PrivateKeyDer::Pkcs1(_) => "RSA PRIVATE KEY",
        PrivateKeyDer::Sec1(_) => "EC PRIVATE KEY",
        _ => "PRIVATE KEY",
    };
    encode(label, key.secret_der())
}

fn encode(label: &str, der: &[u8]) -> String {
    const BYTES_A_LINE: usize = 48;
    let lines = der.chunks(BYTES_A_LINE);
    let body: String = lines.map(|line| BASE64.encode(line) + "\n").collect();
    format!("{BEGIN}{label}{DASHES}\n{body}{END}{label}{DASHES}\n")
}

/// Text that was copied out of JSON has `\n` for its line breaks.
fn ascii(content: &[u8]) -> Zeroizing<String> {
    let bytes = content.iter().filter(|byte| (1..0x80).contains(*byte));
    let text: Zeroizing<String> = Zeroizing::new(bytes.copied().map(char::from).collect());
    Zeroizing::new(text.replace("\\n", "\n"))
}

/// The form and the body of each block.
fn blocks(text: &str) -> Result<Vec<(Option<Form>, &str)>, Error> {
    let mut parts = text.split(BEGIN);
    let mut between = parts.next().unwrap_or_default();
    let mut blocks = Vec::new();
    loop {
        let damaged = Error::Damaged {
            block: blocks.len() + 1,
        };
        let mut lines = between.split(['\n', '\r']);
        let is_stray_end = |line: &str| line.contains(END) && !is_comment(line);
        if lines.clone().any(is_stray_end) {
            return Err(damaged);
        }
        let Some(part) = parts.next() else {
            return Ok(blocks);
        };
        if lines.next_back().is_some_and(is_comment) {
            between = part.split_once(END).map_or(part, |(_, rest)| rest);
            continue;
        }
        let (label, rest) = part.split_once(DASHES).ok_or(damaged)?;
        let (body, rest) = rest.split_once(&format!("{END}{label}")).ok_or(damaged)?;
        blocks.push((Form::of_block(label, body), body));
        between = rest;
    }
}

fn is_comment(line: &str) -> bool {
    let line = line.trim_start();
    COMMENT_MARKS.iter().any(|mark| line.starts_with(mark))
}

fn decode(body: &str) -> Option<Vec<u8>> {
    let letters: Zeroizing<String> = Zeroizing::new(body.split_ascii_whitespace().collect());
    BASE64.decode(letters.as_bytes()).ok()
}

/// What follows the header of a sequence at the start of `der`.
fn inside_sequence(der: &[u8]) -> Option<&[u8]> {
    let [0x30, length, rest @ ..] = der else {
        return None;
    };
    rest.get(usize::from(length.saturating_sub(0x80))..)
}
