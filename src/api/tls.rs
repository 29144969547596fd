//! The TLS handshake. The server's certificate is made for the name or address that the client has used, so DNS aliases
//! and new addresses need no setup, and strangers learn no names.

use std::{collections::BTreeMap, error::Error, sync::Arc};

use parking_lot::Mutex;
use rcgen::ExtendedKeyUsagePurpose;
use tokio::net::TcpStream;
use tokio_rustls::{
    LazyConfigAcceptor,
    rustls::{
        RootCertStore, ServerConfig, crypto,
        pki_types::PrivateKeyDer,
        server::{Acceptor, NoServerSessionStorage, WebPkiClientVerifier},
    },
    server::TlsStream,
};

use super::{
    access::Gate,
    credentials::{AUTHORITY, Authority},
};

/// Certificates for further names are made for each connection.
const KEPT: usize = 256;

pub(super) type Failure = Box<dyn Error + Send + Sync>;

/// The authority's record, and its configurations by host. A browser that was told to accept a certificate must get the same
/// one on its next connection.
#[derive(Default)]
pub(super) struct Tls(Mutex<(String, BTreeMap<String, Arc<ServerConfig>>)>);

impl Tls {
    /// A client certificate is optional here. Whether it is still listed is checked for each request.
    pub async fn accept(&self, stream: TcpStream, gate: &Gate) -> Result<TlsStream<TcpStream>, Failure> {
        let address = stream.local_addr()?.ip().to_canonical();
        let start = LazyConfigAcceptor::new(Acceptor::default(), stream).await?;
        let host = start.client_hello().server_name().map_or_else(|| address.to_string(), str::to_owned);
        let credentials = gate.access().await?.credentials;
        let record = credentials
            .get(AUTHORITY)
            .ok_or("there are no credentials: create them with holdfast api issue NAME DIR")?;
        let config = {
            let (authority, configs) = &mut *self.0.lock();
            if authority != record {
                (*authority, *configs) = (record.to_owned(), BTreeMap::new());
            }
            let new = || configure(&Authority::of(&credentials)?, &host);
            let config = configs.get(&host).cloned().map_or_else(new, Ok)?;
            if configs.len() < KEPT {
                configs.insert(host, Arc::clone(&config));
            }
            config
        };
        Ok(start.into_stream(config).await?)
    }
}

fn configure(authority: &Authority, host: &str) -> Result<Arc<ServerConfig>, Failure> {
    let (certificate, key) =
        authority.sign("API", vec![host.to_owned()], ExtendedKeyUsagePurpose::ServerAuth)?;
    let mut roots = RootCertStore::empty();
    roots.add(authority.certificate.as_slice().into())?;
    #[allow(deprecated)] // for its lack of post-quantum algorithms, which the links between boxes lack too
    let provider = Arc::new(crypto::ring::default_provider());
    let verifier = WebPkiClientVerifier::builder_with_provider(roots.into(), Arc::clone(&provider));
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .with_client_cert_verifier(verifier.allow_unauthenticated().build()?)
        .with_single_cert(vec![certificate.into()], PrivateKeyDer::Pkcs8(key.serialize_der().into()))?;
    config.session_storage = Arc::new(NoServerSessionStorage {});
    Ok(config.into())
}
