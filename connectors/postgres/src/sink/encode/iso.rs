//! ISO 8601 strings as PostgreSQL reads them.

use super::{
    EncodeError, checked,
    time::{era, padded, without_zone},
};

/// Converts ISO 8601 for the server, which has its own notation for signed years and years before 1.
pub(super) fn iso(text: &str, zone: bool, out: &mut Vec<u8>) -> Result<(), EncodeError> {
    let shown = if zone { text } else { without_zone(text) };
    let (sign, rest) = match shown.as_bytes().first() {
        Some(b'-') => (-1, shown.get(1..).unwrap_or_default()),
        Some(b'+') => (1, shown.get(1..).unwrap_or_default()),
        _ if shown.starts_with("0000-") => (1, shown),
        _ => return checked(shown, out),
    };
    let Some((year, rest)) = rest.split_once('-') else { return checked(shown, out) };
    let Ok(year) = year.parse::<i64>() else { return checked(shown, out) };
    let (year, bc) = if sign * year <= 0 { (1 - sign * year, true) } else { (year, false) };
    padded(year.unsigned_abs(), 4, out);
    out.push(b'-');
    checked(rest, out)?;
    era(bc, out);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn converts_iso_strings_for_the_server() {
        let iso = |text: &str, zone| {
            let mut out = Vec::new();
            iso(text, zone, &mut out).unwrap();
            String::from_utf8(out).unwrap()
        };
        assert_eq!(iso("2024-02-29T10:34:56.1Z", true), "2024-02-29T10:34:56.1Z");
        assert_eq!(iso("2024-02-29T10:34:56.1Z", false), "2024-02-29T10:34:56.1");
        assert_eq!(iso("-0043-03-15T12:00:00Z", true), "0044-03-15T12:00:00Z BC");
        assert_eq!(iso("0000-01-01T00:00:00Z", true), "0001-01-01T00:00:00Z BC");
        assert_eq!(iso("+12024-02-29Z", false), "12024-02-29");
        assert_eq!(iso("2017-09-15Z", false), "2017-09-15");
        assert_eq!(iso("-infinity", true), "-infinity");
        assert_eq!(without_zone("10:00:00.5+02:00"), "10:00:00.5");
        assert_eq!(without_zone("2024-02-29"), "2024-02-29");
    }
}
