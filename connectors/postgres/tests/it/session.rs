//! A session of the user `postgres`, in as much of the protocol as a test's SQL needs. Starting psql and a server process for
//! each statement would cost more than the tests themselves.

use std::{
    io::{self, BufReader, Read, Write},
    net::TcpStream,
};

/// Version 3.0.
const PROTOCOL: [u8; 4] = [0, 3, 0, 0];

/// The settings of a test's own sessions.
pub(crate) const OPTIONS: &str = "-c timezone=UTC -c statement_timeout=0 -c idle_in_transaction_session_timeout=0";

/// An open session. Dropping it rolls its transaction back.
pub(crate) struct Session(BufReader<TcpStream>);

impl Session {
    /// Connects to the server at `port`, which must not require a password.
    pub(crate) fn open(port: u16, database: &str) -> Result<Self, String> {
        let stream = TcpStream::connect(("127.0.0.1", port)).map_err(|error| error.to_string())?;
        let mut session = Self(BufReader::new(stream));
        let startup = format!("user\0postgres\0database\0{database}\0application_name\0test\0options\0{OPTIONS}\0\0");
        session.request(b"", &[&PROTOCOL, startup.as_bytes()].concat())?;
        Ok(session)
    }

    /// Runs SQL. Returns a line for each row, with `|` between the columns and nothing for a null, or the server's
    /// error.
    pub(crate) fn run(&mut self, sql: &str) -> Result<String, String> {
        self.request(b"Q", &[sql.as_bytes(), b"\0"].concat())
    }

    /// Commits the open transaction and ends the session.
    pub(crate) fn commit(mut self) {
        self.run("COMMIT").unwrap();
    }

    fn request(&mut self, kind: &[u8], body: &[u8]) -> Result<String, String> {
        self.send(kind, body).map_err(|error| error.to_string())?;
        let (mut rows, mut rejection) = (Vec::new(), None);
        loop {
            match self.receive() {
                Ok((b'Z', _)) => return rejection.map_or_else(|| Ok(rows.join("\n").trim_end().to_owned()), Err),
                Ok((b'D', row)) => rows.push(line(&row)),
                Ok((b'E', fields)) => rejection = Some(String::from_utf8_lossy(&fields).replace('\0', " ")),
                Ok((b'R', request)) if request != [0; 4] => return Err("the server asks for a password".to_owned()),
                Ok(_) => {}
                Err(error) => return Err(rejection.unwrap_or_else(|| error.to_string())),
            }
        }
    }

    fn send(&mut self, kind: &[u8], body: &[u8]) -> io::Result<()> {
        let length = (body.len() as u32 + 4).to_be_bytes();
        self.0.get_mut().write_all(&[kind, &length, body].concat())
    }

    fn receive(&mut self) -> io::Result<(u8, Vec<u8>)> {
        let mut head = [0; 5];
        self.0.read_exact(&mut head)?;
        let [kind, length @ ..] = head;
        let mut body = vec![0; u32::from_be_bytes(length) as usize - 4];
        self.0.read_exact(&mut body)?;
        Ok((kind, body))
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        // The server may be gone.
        let _ = self.send(b"X", b"");
    }
}

/// A row has its column count, and then each value prefixed with its length, which is -1 for a null.
fn line(row: &[u8]) -> String {
    let (mut rest, mut values) = (&row[2..], Vec::new());
    while let Some((length, behind)) = rest.split_first_chunk() {
        let (value, behind) = behind.split_at(i32::from_be_bytes(*length).max(0) as usize);
        values.push(String::from_utf8_lossy(value));
        rest = behind;
    }
    values.join("|")
}
