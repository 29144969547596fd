//! The meaning of /cluster/credentials, and the certificates that are made from it.
//!
//! | key | value |
//! |---|---|
//! | `authority` | `KEY:CERTIFICATE`, as PKCS #8 and DER |
//! | `client/NAME` | `read-write` or `read-only`, then `:TOKEN:CERTIFICATE` as SHA-256 digests |
//!
//! All bytes are in hexadecimal, which `holdfast report` redacts. Keys are ECDSA P-256, which browsers, Go and OpenSSL all accept.
//! Certificates do not expire, so a wrong clock does no harm; a client is valid while it is listed.

use base64::{Engine, engine::general_purpose::STANDARD};
use holdfast_edge::random;
use holdfast_model::{
    util::hex,
    values::properties::{Properties, READ_WRITE},
};
use rcgen::{
    BasicConstraints, Certificate, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose,
};
use ring::digest::{SHA256, digest};

/// The key of the certificate authority.
pub const AUTHORITY: &str = "authority";
/// What the key of a client begins with.
pub const CLIENT: &str = "client/";

/// Why credentials cannot be made.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The file was edited by hand.
    #[error(
        "the authority (CA) in /cluster/credentials is missing or damaged: start over with holdfast api \
         revoke --all, then issue new credentials to every client"
    )]
    Authority,
    /// rcgen failed.
    #[error("cannot create a certificate: {0}")]
    Certificate(#[from] rcgen::Error),
    /// The kernel failed.
    #[error("no random numbers: {0}")]
    Random(getrandom::Error),
}

/// The holder of a token and a certificate.
pub struct Client<'a> {
    /// As given to `holdfast api issue`.
    pub name: &'a str,
    /// `read-write` or `read-only`.
    pub role: &'a str,
    pub(super) token_digest: &'a str,
    pub(super) certificate_digest: &'a str,
}

impl Client<'_> {
    pub(super) fn may_write(&self) -> bool {
        self.role == READ_WRITE
    }
}

/// All clients, by name.
pub fn clients(credentials: &Properties) -> impl Iterator<Item = Client<'_>> {
    credentials.iter().filter_map(|(key, value)| {
        let mut fields = value.split(':');
        Some(Client {
            name: key.strip_prefix(CLIENT)?,
            role: fields.next()?,
            token_digest: fields.next()?,
            certificate_digest: fields.next()?,
        })
    })
}

/// Comparing digests in variable time reveals nothing about a random token.
pub(super) fn digest_of(bytes: &[u8]) -> String {
    hex::encode(digest(&SHA256, bytes).as_ref())
}

/// New credentials.
pub struct Issued {
    /// The value for the client's key.
    pub record: String,
    /// The names and texts of the client's files.
    pub files: [(&'static str, String); 4],
}

/// Signs the certificates of all boxes and clients.
pub struct Authority {
    issuer: Issuer<'static, KeyPair>,
    pub(super) certificate: Vec<u8>,
}

impl Authority {
    /// A new value for [`AUTHORITY`].
    pub fn generate() -> Result<String, Error> {
        let key = KeyPair::generate()?;
        let certificate = Self::params(&key).self_signed(&key)?;
        Ok(format!("{}:{}", hex::encode(key.serialized_der()), hex::encode(certificate.der())))
    }

    /// The cluster's authority.
    pub fn of(credentials: &Properties) -> Result<Self, Error> {
        let parse = || {
            let (key, certificate) = credentials.get(AUTHORITY)?.split_once(':')?;
            let key = KeyPair::try_from(hex::decode(key).ok()?).ok()?;
            Some(Self {
                issuer: Issuer::new(Self::params(&key), key),
                certificate: hex::decode(certificate).ok()?,
            })
        };
        parse().ok_or(Error::Authority)
    }

    /// The name must never change: issued certificates refer to it. Strangers see it, so it is not the cluster's.
    fn params(key: &KeyPair) -> CertificateParams {
        let mut params = CertificateParams::default();
        params
            .distinguished_name
            .push(DnType::CommonName, format!("API CA {:.8}", digest_of(key.public_key_raw())));
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        params
    }

    /// A token and a certificate for a new client.
    pub fn issue(&self, name: &str, read_only: bool) -> Result<Issued, Error> {
        let (certificate, key) = self.sign(name, Vec::new(), ExtendedKeyUsagePurpose::ClientAuth)?;
        let token = random::key().map_err(Error::Random)?;
        let role = if read_only { "read-only" } else { READ_WRITE };
        Ok(Issued {
            record: format!("{role}:{}:{}", digest_of(token.as_bytes()), digest_of(certificate.der())),
            files: [
                ("ca.crt", pem(&self.certificate)),
                ("client.crt", certificate.pem()),
                ("client.key", key.serialize_pem()),
                // No line end: golinstor puts the whole file into its header.
                ("token", token),
            ],
        })
    }

    /// A new key, and its certificate for these DNS names or IP addresses.
    pub(super) fn sign(
        &self,
        name: &str,
        hosts: Vec<String>,
        purpose: ExtendedKeyUsagePurpose,
    ) -> Result<(Certificate, KeyPair), Error> {
        let (mut params, key) = (CertificateParams::new(hosts)?, KeyPair::generate()?);
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![purpose];
        // OpenSSL's strict mode, the default from Python 3.13 on, requires it.
        params.use_authority_key_identifier_extension = true;
        Ok((params.signed_by(&key, &self.issuer)?, key))
    }
}

/// RFC 7468.
fn pem(certificate: &[u8]) -> String {
    let lines: Vec<_> = certificate.chunks(48).map(|line| STANDARD.encode(line)).collect();
    format!("-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n", lines.join("\n"))
}
