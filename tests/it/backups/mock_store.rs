//! An object store on loopback, which can also play a proxy that answers by itself.

use std::{
    io::{self, BufRead, BufReader, Read, Write},
    net::TcpListener,
    path::Path,
    sync::Arc,
    thread,
};

use parking_lot::Mutex;
use tokio_rustls::rustls::{
    ServerConfig, ServerConnection, StreamOwned,
    crypto::ring,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
};

use super::mock_bucket::{MockBucket, header};

const SLOW_DOWN: &str = "<Error><Code>SlowDown</Code><Message>Reduce your rate</Message></Error>";

/// A store whose thread ends with the tests.
pub struct MockStore {
    /// Its host and port.
    pub address: String,
    /// The heads of the requests so far.
    requests: Arc<Mutex<Vec<String>>>,
}

impl MockStore {
    /// Starts a store that answers its first requests with 503. With the directory of `sicli cert`, it uses TLS.
    pub fn start(overloaded: usize, certificates: Option<&Path>) -> MockStore {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let (requests, tls) = (Arc::new(Mutex::new(Vec::new())), certificates.map(tls));
        let heads = requests.clone();
        thread::spawn(move || {
            let mut bucket = MockBucket::default();
            for stream in listener.incoming().flatten() {
                // A client may reject the certificate.
                let _ = match tls.clone() {
                    Some(tls) => {
                        let stream = StreamOwned::new(ServerConnection::new(tls).unwrap(), stream);
                        answer(stream, &mut bucket, &heads, overloaded)
                    }
                    None => answer(stream, &mut bucket, &heads, overloaded),
                };
            }
        });
        MockStore { address, requests }
    }

    /// Returns the heads of the requests so far.
    pub fn requests(&self) -> Vec<String> {
        self.requests.lock().clone()
    }
}

fn answer(
    stream: impl Read + Write,
    bucket: &mut MockBucket,
    heads: &Mutex<Vec<String>>,
    overloaded: usize,
) -> io::Result<()> {
    let (mut stream, mut head) = (BufReader::new(stream), String::new());
    while stream.read_line(&mut head)? > 2 {}
    let length = header(&head, "content-length").map_or(0, |it| it.parse().unwrap());
    let mut content = vec![0; length];
    stream.read_exact(&mut content)?;
    let (status, body) = if heads.lock().len() < overloaded {
        ("503 Slow Down", SLOW_DOWN.into())
    } else {
        bucket.execute(&head, content)
    };
    heads.lock().push(head);
    let (stream, length) = (stream.get_mut(), body.len());
    let head = format!(
        "HTTP/1.1 {status}\r\nconnection: close\r\netag: \"1\"\r\ncontent-length: {length}\r\n\r\n"
    );
    stream.write_all(&[head.as_bytes(), &body].concat())?;
    stream.flush()
}

fn tls(dir: &Path) -> Arc<ServerConfig> {
    let certificate = CertificateDer::from_pem_file(dir.join("server.pem")).unwrap();
    let key = PrivateKeyDer::from_pem_file(dir.join("server-key.pem")).unwrap();
    #[expect(deprecated, reason = "the provider of the product")]
    let config = ServerConfig::builder_with_provider(ring::default_provider().into());
    let config = config.with_safe_default_protocol_versions().unwrap();
    let config = config.with_no_client_auth();
    Arc::new(config.with_single_cert(vec![certificate], key).unwrap())
}
