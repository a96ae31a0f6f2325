//! Sets of status codes, as `retry.on.status.codes` writes them: `408,429,500-599` or `400-`.

use std::str::FromStr;

/// Ranges of status codes, both ends inclusive.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StatusRanges(Vec<(u16, u16)>);

impl StatusRanges {
    /// One status.
    pub fn of(status: u16) -> Self {
        Self(vec![(status, status)])
    }

    /// Whether `status` is in the set.
    pub fn contains(&self, status: u16) -> bool {
        self.0.iter().any(|(first, last)| (*first..=*last).contains(&status))
    }
}

impl FromStr for StatusRanges {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        const FORM: &str = "expected status codes and ranges, as 408,429,500-599 or 500-";
        let code = |text: &str| {
            let code = text.trim().parse::<u16>().ok().filter(|code| (100..=599).contains(code));
            code.ok_or_else(|| format!("{:?} is not a status code; {FORM}", text.trim()))
        };
        let range = |part: &str| match part.split_once('-') {
            None => code(part).map(|code| (code, code)),
            Some((first, last)) => {
                let first = code(first)?;
                let last = if last.trim().is_empty() { 599 } else { code(last)? };
                if last < first { Err(format!("{part:?} is empty; {FORM}")) } else { Ok((first, last)) }
            }
        };
        let parts = text.split(',').filter(|part| !part.trim().is_empty());
        parts.map(range).collect::<Result<_, _>>().map(Self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_are_read_and_bad_ones_named() {
        let ranges: StatusRanges = "408, 500-502,504-".parse().unwrap();
        let found: Vec<u16> = (100..600).filter(|status| ranges.contains(*status)).collect();
        assert_eq!((found.len(), found[0], found[1], found[3]), (100, 408, 500, 502));
        assert!(!ranges.contains(503) && ranges.contains(599));
        assert_eq!("".parse::<StatusRanges>(), Ok(StatusRanges::default()));
        for bad in ["4xx", "99", "500-400", "600"] {
            assert!(bad.parse::<StatusRanges>().unwrap_err().contains("expected status codes"), "{bad}");
        }
    }
}
