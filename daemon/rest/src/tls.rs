//! HTTPS: the certificates of the REST listener, read again when their files change.

use levada_env::{
    Disk, IoClass,
    disk::run,
    net::TcpStream,
    time::{self, Duration},
};
use levada_tls::{ServerTls, SslConfig};
use std::{io, path::Path, sync::Arc};
use tokio_rustls::{TlsAcceptor, server::TlsStream};

const RELOAD_INTERVAL: Duration = Duration::from_secs(10);
const HANDSHAKE: Duration = Duration::from_secs(30);
const LARGEST_FILE: u64 = 16 << 20;

/// TLS of the REST listener. Cheap to clone.
#[derive(Clone)]
pub struct RestTls(Arc<ServerTls>);

fn read(disk: &dyn Disk, path: &str) -> io::Result<Vec<u8>> {
    disk.read_file(Path::new(path), LARGEST_FILE)
}

impl RestTls {
    /// Reads the files, and watches them on the current runtime until the last clone is dropped. The error names the
    /// key.
    pub fn open(config: SslConfig, disk: &Arc<dyn Disk>) -> Result<Self, String> {
        let tls = Arc::new(ServerTls::open(config, &|path| read(&**disk, path))?);
        let (watched, disk) = (Arc::downgrade(&tls), Arc::clone(disk));
        tokio::spawn(async move {
            loop {
                time::sleep(RELOAD_INTERVAL).await;
                let Some(tls) = watched.upgrade() else { return };
                let files = Arc::clone(&disk);
                let renewed = run(&*disk, IoClass::Maintenance, move || tls.renew(&|path| read(&*files, path))).await;
                match renewed {
                    Ok(Ok(true)) => tracing::info!("reloaded the certificates of the REST listener"),
                    Ok(Err(error)) => {
                        tracing::error!(
                            error,
                            "changed certificates cannot be used; the REST listener keeps the previous ones"
                        );
                    }
                    _ => {}
                }
            }
        });
        Ok(Self(tls))
    }

    /// Performs the TLS handshake.
    pub(super) async fn accept(&self, stream: TcpStream) -> io::Result<TlsStream<TcpStream>> {
        match time::timeout(HANDSHAKE, TlsAcceptor::from(self.0.current()).accept(stream)).await {
            Ok(accepted) => accepted,
            Err(_) => Err(io::Error::new(io::ErrorKind::TimedOut, "the client took too long")),
        }
    }
}
