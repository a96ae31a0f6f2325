//! A small HTTP server on loopback, for mocks and proxies.

use std::{
    collections::BTreeMap,
    io::{self, BufRead, BufReader, Read, Write},
    net::{TcpListener, TcpStream},
    sync::Arc,
    thread,
};

/// A request or a response. The names of headers are in lower case.
#[derive(Clone, Debug, Default)]
pub(crate) struct Message {
    pub first_line: String,
    pub headers: BTreeMap<String, String>,
    pub body: Vec<u8>,
}

impl Message {
    pub(crate) fn response(status: u16, headers: &[(&str, &str)], body: impl Into<Vec<u8>>) -> Self {
        let body = body.into();
        let mut headers: BTreeMap<_, _> = headers.iter().map(|&(name, value)| (name.into(), value.into())).collect();
        headers.insert("content-length".to_owned(), body.len().to_string());
        Self { first_line: format!("HTTP/1.1 {status} X"), headers, body }
    }

    pub(crate) fn method(&self) -> &str {
        self.first_line.split(' ').next().unwrap()
    }

    /// The path and query of a request, or the status of a response.
    pub(crate) fn target(&self) -> &str {
        self.first_line.split(' ').nth(1).unwrap()
    }

    pub(crate) fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", String::as_str)
    }

    /// Sends a request to the server at `address`. HTTP/1.0 keeps the response from being chunked.
    pub(crate) fn forward(&self, address: &str) -> Self {
        let request = Self { first_line: format!("{} {} HTTP/1.0", self.method(), self.target()), ..self.clone() };
        let mut server = TcpStream::connect(address).unwrap();
        request.write(&mut server).unwrap();

        let mut server = BufReader::new(server);
        let mut response = Self::read_head(&mut server).unwrap();
        response.first_line = response.first_line.replace("HTTP/1.0", "HTTP/1.1");
        server.read_to_end(&mut response.body).unwrap();
        response.headers.entry("content-length".to_owned()).or_insert_with(|| response.body.len().to_string());
        response
    }

    fn read_head(stream: &mut impl BufRead) -> io::Result<Self> {
        let mut lines = stream.lines();
        let first_line = lines.next().ok_or(io::ErrorKind::UnexpectedEof)??;

        let mut headers = BTreeMap::new();
        for line in lines {
            let line = line?;
            let Some((name, value)) = line.split_once(':') else { break };
            headers.insert(name.to_ascii_lowercase(), value.trim().to_owned());
        }
        headers.remove("connection");
        Ok(Self { first_line, headers, body: Vec::new() })
    }

    fn write(&self, stream: &mut impl Write) -> io::Result<()> {
        let headers = self.headers.iter().flat_map(|(name, value)| [name, ": ", value, "\r\n"]).collect::<String>();
        stream.write_all(format!("{}\r\n{headers}connection: close\r\n\r\n", self.first_line).as_bytes())?;
        stream.write_all(&self.body)?;
        stream.flush()
    }
}

/// Starts a server and returns its URL. If `respond` returns `None`, the connection is closed.
pub(crate) fn serve(respond: impl Fn(Message) -> Option<Message> + Send + Sync + 'static) -> String {
    format!("http://127.0.0.1:{}", serve_streams(|stream| stream, respond))
}

/// Starts a server whose connections pass through `wrap`, and returns its port.
pub(crate) fn serve_streams<S: Read + Write + Send + 'static>(
    wrap: impl Fn(TcpStream) -> S + Send + 'static,
    respond: impl Fn(Message) -> Option<Message> + Send + Sync + 'static,
) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let respond = Arc::new(respond);

    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let mut client = BufReader::new(wrap(client));
            let respond = Arc::clone(&respond);
            thread::spawn(move || -> io::Result<()> {
                let mut request = Message::read_head(&mut client)?;
                request.body = vec![0; request.header("content-length").parse().unwrap_or(0)];
                client.read_exact(&mut request.body)?;
                respond(request).map_or(Ok(()), |response| response.write(client.get_mut()))
            });
        }
    });
    port
}
