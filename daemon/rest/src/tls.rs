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

const LOOK_EVERY: Duration = Duration::from_secs(10);
const HANDSHAKE: Duration = Duration::from_secs(30);
const LARGEST_FILE: u64 = 16 << 20;

/// TLS of the REST listener. Cheap to clone.
#[derive(Clone)]
pub struct RestTls(Arc<ServerTls>);

fn read(disk: &dyn Disk, path: &str) -> io::Result<Vec<u8>> {
    disk.read_file(Path::new(path), LARGEST_FILE)
}

impl RestTls {
    /// Reads the files, and looks after them on the current runtime as long as somebody has this. The error names the key.
    pub fn open(config: SslConfig, disk: &Arc<dyn Disk>) -> Result<Self, String> {
        let tls = Arc::new(ServerTls::open(config, &|path| read(&**disk, path))?);
        let (watched, disk) = (Arc::downgrade(&tls), Arc::clone(disk));
        tokio::spawn(async move {
            loop {
                time::sleep(LOOK_EVERY).await;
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

    /// Agrees with a client on keys.
    pub(super) async fn accept(&self, stream: TcpStream) -> Result<TlsStream<TcpStream>, String> {
        match time::timeout(HANDSHAKE, TlsAcceptor::from(self.0.current()).accept(stream)).await {
            Ok(accepted) => accepted.map_err(|cause| cause.to_string()),
            Err(_) => Err("the client took too long".to_owned()),
        }
    }
}
