//! PLAIN (RFC 4616): `[authorization] NUL user NUL password`.

/// User and password of a token.
pub(super) fn parse(token: &[u8]) -> Result<(&str, &str), &'static str> {
    let text = std::str::from_utf8(token).map_err(|_| "the PLAIN token is not UTF-8")?;
    let parts: Vec<&str> = text.split('\0').collect();
    let [authorization, user, password] = parts[..] else { return Err("the PLAIN token does not have three parts") };
    if user.is_empty() || password.is_empty() {
        return Err("the PLAIN token has no user or no password");
    }
    if !authorization.is_empty() && authorization != user {
        return Err("the client requests the authorization id of another user");
    }
    Ok((user, password))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_has_three_parts_and_one_name() {
        assert_eq!(parse(b"\0alice\0secret"), Ok(("alice", "secret")));
        assert_eq!(parse(b"alice\0alice\0secret"), Ok(("alice", "secret")));
        for bad in [&b""[..], b"alice\0secret", b"bob\0alice\0x", b"\0\0x", b"\0a\0", b"\0a\0b\0c", b"\0\xff\0x"] {
            assert!(parse(bad).is_err(), "{bad:?}");
        }
    }
}
