//! The last filter before standard output. It prevents user-chosen names and messages from injecting terminal control
//! sequences.

use super::Tone;
use levada_telemetry::escape::{is_unsafe, push_escaped};

/// `text` with its control characters escaped, except line ends, tabs and, if `painted`, the colours of [`Tone`].
pub(super) fn sanitized(text: &str, painted: bool) -> String {
    let colours = if painted { Tone::sequences() } else { Vec::new() };
    let (mut out, mut rest) = (String::with_capacity(text.len()), text);
    while let Some((at, c)) = rest.char_indices().find(|(_, c)| is_unsafe(*c) && !matches!(c, '\n' | '\t')) {
        out.push_str(&rest[..at]);
        rest = &rest[at..];
        let kept = colours.iter().map(String::as_str).chain(["\r\n"]).find(|kept| rest.starts_with(kept));
        match kept {
            Some(kept) => out.push_str(kept),
            None => push_escaped(&mut out, c),
        }
        rest = &rest[kept.map_or(c.len_utf8(), str::len)..];
    }
    out + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keeps_layout_and_own_colours_and_escapes_the_rest() {
        let own = format!("{}\t{}\r\n", Tone::Bad.paint("a", true), Tone::Faint.paint("b", true));
        assert_eq!(sanitized(&own, true), own);
        assert!(!sanitized(&own, false).contains('\u{1b}'));
        assert_eq!(
            sanitized("a\u{1b}]0;t\u{7}\u{1b}[8m\rb\u{9b}\n", true),
            "a\\u001b]0;t\\u0007\\u001b[8m\\rb\\u009b\n"
        );
    }
}
