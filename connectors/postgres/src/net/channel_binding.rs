//! Channel binding of the type `tls-server-end-point` (RFC 5929), which ties SCRAM authentication to the server's certificate.

use super::{dial::Stream, read_ahead::ReadAhead};
use ring::digest::{SHA256, SHA384, SHA512, digest};
use std::{
    convert::Infallible,
    future::{Ready, ready},
};
use tokio_postgres::tls::{ChannelBinding, TlsConnect, TlsStream};
use x509_parser::prelude::{FromDer, X509Certificate};

/// The hash of the server's certificate. `None` without TLS, and for a signature algorithm that names no supported hash.
pub(super) fn end_point(stream: &Stream) -> Option<Vec<u8>> {
    let Stream::Tls(tls) = stream else { return None };
    let certificate = tls.get_ref().1.peer_certificates()?.first()?;
    let (_, parsed) = X509Certificate::from_der(certificate).ok()?;
    // The OIDs of RSA and ECDSA signatures. SHA-256 also stands in for SHA-1.
    let algorithm = match parsed.signature_algorithm.algorithm.to_id_string().as_str() {
        "1.2.840.113549.1.1.5" | "1.2.840.113549.1.1.11" | "1.2.840.10045.4.1" | "1.2.840.10045.4.3.2" => &SHA256,
        "1.2.840.113549.1.1.12" | "1.2.840.10045.4.3.3" => &SHA384,
        "1.2.840.113549.1.1.13" | "1.2.840.10045.4.3.4" => &SHA512,
        _ => return None,
    };
    Some(digest(algorithm, certificate).as_ref().to_vec())
}

/// Passes a stream of the dialer through the SQL client's TLS step, because the client asks only that step's result for a binding.
pub(crate) struct Negotiated;

impl TlsConnect<Stream> for Negotiated {
    type Stream = ReadAhead<Stream>;
    type Error = Infallible;
    type Future = Ready<Result<Self::Stream, Infallible>>;

    fn connect(self, stream: Stream) -> Self::Future {
        ready(Ok(ReadAhead::new(stream)))
    }
}

impl TlsStream for ReadAhead<Stream> {
    fn channel_binding(&self) -> ChannelBinding {
        end_point(self.get_ref()).map_or_else(ChannelBinding::none, ChannelBinding::tls_server_end_point)
    }
}
