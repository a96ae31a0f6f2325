//! Renders a message for each service. Names and errors stay text. Pure.

use super::{
    notice::{Message, Notice, Status, shortened},
    settings::{Format, Target},
    sightings::SEE_STEPS,
};
use jiff::Timestamp;
use serde_json::{Value, json};

/// Discord's limit, in UTF-16 units. Those of Slack and Mattermost are higher.
pub(super) const MAX_CHAT_TEXT: usize = 2000;
/// The characters of a summary that fit that limit even if all need escaping.
const SHORT_SUMMARY: usize = 200;
/// Each line of a card costs about 70 bytes. Further lines of a paragraph stay in one block.
const MAX_CARD_LINES: usize = 40;
const ZERO_WIDTH_SPACE: char = '\u{200b}';

/// The body of a request. `node_url` is the address of the worker's REST API.
pub(super) fn body(target: &Target, message: &Message, node_url: &str) -> Value {
    let link = format!("{node_url}/ui/#/{}", message.notice.view);

    match target.format {
        Format::Json => plain(message, &link),
        Format::Slack if target.is_mattermost() => chat(message, &link, inert_in_mattermost),
        Format::Slack => chat(message, &link, inert_in_slack),
        Format::Teams => teams(message, &link),
        Format::PagerDuty => pagerduty(message, &link, node_url, &target.routing_key),
    }
}

fn since(message: &Message) -> String {
    format!("{:.0}", Timestamp::from_millisecond(message.since_ms).unwrap_or_default())
}

fn plain(message: &Message, link: &str) -> Value {
    let Notice { severity, pipeline, connector, tables, summary, detail, consequence, remedy, .. } = &message.notice;

    json!({
        "id": message.id,
        "status": message.status,
        "severity": severity,
        "pipeline": pipeline,
        "connector": connector,
        "tables": tables,
        "summary": summary,
        "detail": detail,
        "consequence": consequence,
        "remedy": remedy,
        "since": since(message),
        "link": link,
    })
}

/// The first line in a chat. It has no text of users.
fn title(message: &Message) -> String {
    match message.status {
        Status::Firing => format!("Levada: {}", message.notice.severity.name()),
        Status::Resolved => "Levada: resolved".to_owned(),
    }
}

/// The paragraphs in a chat.
fn paragraphs(message: &Message) -> Vec<String> {
    let notice = &message.notice;
    let labelled = |label: &str, text: &str| (!text.is_empty()).then(|| format!("{label}{text}"));
    let pipeline = labelled("Pipeline: ", notice.pipeline.as_deref().unwrap_or_default());

    let all = match message.status {
        Status::Resolved => vec![labelled("Ended: ", &notice.summary), pipeline],
        Status::Firing => vec![
            labelled("", &notice.summary),
            labelled("", &notice.detail),
            pipeline,
            labelled("Tables: ", &notice.tables.join(", ")),
            labelled("Your data: ", &notice.consequence),
            labelled("What to do: ", &notice.remedy),
        ],
    };
    all.into_iter().flatten().collect()
}

fn footer(message: &Message) -> String {
    format!("Since {}, id {}", since(message), message.id)
}

/// Only `text` means the same to Slack, Mattermost and Discord. In a code block, none of them interprets Markdown.
fn chat(message: &Message, link: &str, inert: fn(&str) -> String) -> Value {
    let render = |message: &Message| {
        let block = inert(&paragraphs(message).join("\n"));
        format!("*{}*\n```\n{block}\n```\n{}\n{link}", title(message), footer(message))
    };
    let reductions: [fn(&mut Notice); 4] = [
        |notice| notice.tables.clear(),
        |notice| notice.detail.clear(),
        |notice| SEE_STEPS.clone_into(&mut notice.remedy),
        |notice| {
            notice.summary = shortened(&notice.summary, SHORT_SUMMARY);
            notice.consequence.clear();
            notice.pipeline = None;
        },
    ];

    let mut reduced = message.clone();
    for reduce in reductions {
        if render(&reduced).encode_utf16().count() > MAX_CHAT_TEXT {
            reduce(&mut reduced.notice);
        }
    }
    json!({ "text": render(&reduced) })
}

/// A text that mentions nobody, has no link in Slack's syntax, and cannot end a code block.
fn inert_in_slack(text: &str) -> String {
    let mut safe = String::with_capacity(text.len());
    for (index, character) in text.char_indices() {
        match character {
            '&' => safe.push_str("&amp;"),
            '<' => safe.push_str("&lt;"),
            '>' => safe.push_str("&gt;"),
            // MySQL's 'user'@'host' is no mention, and must stay as it is for those who copy a command.
            '@' if !text[index + 1..].starts_with(['\'', '"', '`']) => safe.extend(['@', ZERO_WIDTH_SPACE]),
            '`' if safe.ends_with("``") => safe.extend([ZERO_WIDTH_SPACE, '`']),
            other => safe.push(other),
        }
    }
    safe
}

/// Mattermost shows a code block as it is, entities too, and looks for no mention in it. It only rewrites Slack's
/// `<!channel>` and `<@user>` there.
fn inert_in_mattermost(text: &str) -> String {
    let mut safe = String::with_capacity(text.len());
    for (index, character) in text.char_indices() {
        match character {
            '<' if is_slack_mention(&text[index + 1..]) => safe.extend(['<', ZERO_WIDTH_SPACE]),
            '`' if safe.ends_with("``") => safe.extend([ZERO_WIDTH_SPACE, '`']),
            other => safe.push(other),
        }
    }
    safe
}

/// Whether the text after a `<` makes it a mention. SQL's operator `<@` is followed by a space or a quote.
fn is_slack_mention(rest: &str) -> bool {
    rest.strip_prefix(['!', '@']).is_some_and(|name| name.starts_with(char::is_alphanumeric))
}

/// Unlike a `TextBlock`, a `TextRun` interprets no Markdown. A mention would need an entity, of which the card has none.
fn teams(message: &Message, link: &str) -> Value {
    let color = if message.status == Status::Firing { "Attention" } else { "Good" };
    let heading = json!({ "type": "TextBlock", "text": title(message), "weight": "Bolder", "color": color });

    // Teams does not break a line within a block, so a command would run into the next sentence.
    let paragraphs: Vec<_> = paragraphs(message).into_iter().chain([footer(message)]).collect();
    let lines = paragraphs.iter().flat_map(|text| text.splitn(MAX_CARD_LINES, '\n')).filter(|line| !line.is_empty());

    let block = |text: &str| json!({ "type": "RichTextBlock", "inlines": [{ "type": "TextRun", "text": text }] });
    let blocks: Vec<_> = [heading].into_iter().chain(lines.map(block)).collect();

    json!({
        "type": "message",
        "attachments": [{
            "contentType": "application/vnd.microsoft.card.adaptive",
            "contentUrl": null,
            "content": {
                "$schema": "http://adaptivecards.io/schemas/adaptive-card.json",
                "type": "AdaptiveCard",
                "version": "1.2",
                "body": blocks,
                "actions": [{ "type": "Action.OpenUrl", "title": "Open Levada", "url": link }],
            },
        }],
    })
}

fn pagerduty(message: &Message, link: &str, node_url: &str, routing_key: &str) -> Value {
    if message.status == Status::Resolved {
        return json!({ "routing_key": routing_key, "event_action": "resolve", "dedup_key": message.id });
    }

    let notice = &message.notice;
    json!({
        "routing_key": routing_key,
        "event_action": "trigger",
        "dedup_key": message.id,
        "client": "Levada",
        "client_url": link,
        "payload": {
            "summary": notice.summary,
            "source": notice.connector.as_deref().unwrap_or(node_url),
            "severity": notice.severity,
            "timestamp": since(message),
            "custom_details": plain(message, link),
        },
    })
}
