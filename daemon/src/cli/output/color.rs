//! Terminal colours.

use clap::builder::styling::{AnsiColor, Style};
use std::io::IsTerminal;

/// What a piece of text means.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::cli) enum Tone {
    /// Ordinary text.
    #[default]
    Plain,
    /// A healthy state.
    Good,
    /// Needs attention.
    Warning,
    /// A failure.
    Bad,
    /// Less important than the rest.
    Faint,
}

impl Tone {
    /// The tone for a connector's health or a task's state.
    pub(in crate::cli) fn of_state(state: &str) -> Self {
        match state {
            "HEALTHY" | "RUNNING" => Self::Good,
            "FAILED" => Self::Bad,
            "STALLED" | "DEGRADED" => Self::Warning,
            _ => Self::Faint,
        }
    }

    fn style(self) -> Style {
        match self {
            Self::Plain => Style::new(),
            Self::Good => AnsiColor::Green.on_default(),
            Self::Warning => AnsiColor::Yellow.on_default(),
            Self::Bad => AnsiColor::Red.on_default().bold(),
            Self::Faint => Style::new().dimmed(),
        }
    }

    /// Every escape sequence that [`Self::paint`] writes.
    pub(super) fn sequences() -> Vec<String> {
        let styles = [Self::Good, Self::Warning, Self::Bad, Self::Faint].map(Self::style);
        styles.iter().flat_map(|style| [format!("{style}"), format!("{style:#}")]).collect()
    }

    /// Colours the text if `painted`.
    pub(in crate::cli) fn paint(self, text: &str, painted: bool) -> String {
        if !painted || self == Self::Plain || text.is_empty() {
            return text.to_owned();
        }
        let style = self.style();
        format!("{style}{text}{style:#}")
    }
}

/// Whether standard output is a terminal with colours enabled (<https://no-color.org>).
pub(in crate::cli) fn painted() -> bool {
    let set = |name: &str| std::env::var_os(name).filter(|value| !value.is_empty());
    std::io::stdout().is_terminal() && set("NO_COLOR").is_none() && set("TERM").is_none_or(|term| term != "dumb")
}
