//! The functions on strings: CEL's standard ones, and its extensions for strings and Base64. Positions count characters.

use crate::{
    error::Fault,
    eval::{Context, Dialect},
    functions::Outcome,
    operators,
    val::{BYTES_PER_STEP, Val},
};
use base64::{
    Engine as _,
    prelude::{BASE64_STANDARD, BASE64_STANDARD_NO_PAD},
};
use std::borrow::Cow;

pub(crate) fn strings<'a>(name: &str, arguments: &[Val<'a>], context: &mut Context) -> Outcome<'a> {
    let (text, rest) = match arguments {
        [Val::String(text), rest @ ..] => (&**text, rest),
        [Val::Type(name), rest @ ..] => (*name, rest),
        [list @ Val::List(_), item] if name == "contains" && context.dialect == Dialect::Groovy => {
            return Ok(operators::contains(list, item, context)?.map(Val::Bool));
        }
        _ => return Ok(None),
    };
    // Several functions take a position or a limit as their last argument.
    let (rest, last) = match rest {
        [rest @ .., Val::Int(last)] => (rest, Some(*last)),
        _ => (rest, None),
    };
    // A negative limit is no limit.
    let limit = last.and_then(|limit| usize::try_from(limit).ok()).unwrap_or(usize::MAX);
    let position = |offset: Option<usize>| Val::Int(offset.map_or(-1, |offset| text[..offset].chars().count() as i64));
    Ok(Some(match (name, rest, last) {
        ("contains", [Val::String(part)], _) => Val::Bool(text.contains(&**part)),
        ("startsWith", [Val::String(part)], _) => Val::Bool(text.starts_with(&**part)),
        ("endsWith", [Val::String(part)], _) => Val::Bool(text.ends_with(&**part)),
        ("lowerAscii", ..) => Val::string(text.to_ascii_lowercase()),
        ("upperAscii", ..) => Val::string(text.to_ascii_uppercase()),
        ("trim", ..) => Val::string(text.trim().to_owned()),
        ("reverse", ..) => Val::string(text.chars().rev().collect()),
        ("strings.quote", ..) => Val::string(quoted(text)),
        ("charAt", [], Some(index)) => Val::string(text[offset(text, index)?..].chars().take(1).collect()),
        ("indexOf", [Val::String(part)], start) => {
            let start = offset(text, start.unwrap_or(0))?;
            position(text[start..].find(&**part).map(|found| start + found))
        }
        ("lastIndexOf", [Val::String(part)], start) => {
            let end = start.map_or(Ok(text.len()), |start| offset(text, start))? + part.len();
            position(text[..text.floor_char_boundary(end)].rfind(&**part))
        }
        ("substring", [], Some(start)) => Val::string(text[offset(text, start)?..].to_owned()),
        ("substring", [Val::Int(start)], Some(end)) => {
            Val::string(text.get(offset(text, *start)?..offset(text, end)?).ok_or(OUT_OF_RANGE)?.to_owned())
        }
        ("replace", [Val::String(old), Val::String(new)], _) => {
            // Charge before building the result, which can be far larger than the arguments.
            context.charge(text.matches(&**old).take(limit).count().saturating_mul(1 + new.len() / BYTES_PER_STEP))?;
            Val::string(text.replacen(&**old, new, limit))
        }
        ("split", [Val::String(separator)], _) => {
            context.charge(text.matches(&**separator).take(limit).count())?;
            // An empty separator also matches at both ends.
            let limit = if separator.is_empty() { limit.saturating_add(1) } else { limit };
            let parts = text.splitn(limit, &**separator).filter(|part| !(separator.is_empty() && part.is_empty()));
            Val::list(
                parts.take(if last == Some(0) { 0 } else { limit }).map(|part| Val::string(part.to_owned())).collect(),
            )
        }
        _ => return Ok(None),
    }))
}

const OUT_OF_RANGE: Fault = Fault::Range("the string");

/// The byte offset of a position, which may be the end of the string.
fn offset(text: &str, position: i64) -> Result<usize, Fault> {
    let mut offsets = text.char_indices().map(|(offset, _)| offset).chain([text.len()]);
    usize::try_from(position).ok().and_then(|position| offsets.nth(position)).ok_or(OUT_OF_RANGE)
}

/// A string as a CEL literal.
fn quoted(text: &str) -> String {
    let mut quoted = String::from('"');
    for character in text.chars() {
        match "\x07\x08\x0c\n\r\t\x0b\\\"".find(character) {
            Some(index) => quoted.extend(['\\', char::from(b"abfnrtv\\\""[index])]),
            None => quoted.push(character),
        }
    }
    quoted + "\""
}

pub(crate) fn join<'a>(_: &str, arguments: &[Val<'a>], context: &mut Context) -> Outcome<'a> {
    let (list, separator) = match arguments {
        [Val::List(list)] => (list, ""),
        [Val::List(list), Val::String(separator)] => (list, &**separator),
        _ => return Ok(None),
    };
    context.charge(list.len().saturating_mul(separator.len() / BYTES_PER_STEP))?;
    let part = |item: Val<'a>| match item {
        Val::String(text) => Ok(text),
        other => Err(Fault::types("join", [other.type_name()])),
    };
    let parts = list.to_vec(context)?.into_iter().map(part).collect::<Result<Vec<_>, _>>()?;
    Ok(Some(Val::string(parts.join(separator))))
}

pub(crate) fn base64<'a>(name: &str, arguments: &[Val<'a>], _: &mut Context) -> Outcome<'a> {
    Ok(Some(match (name, arguments) {
        ("base64.encode", [Val::Bytes(bytes)]) => Val::string(BASE64_STANDARD.encode(bytes)),
        ("base64.decode", [Val::String(text)]) => {
            let bytes = BASE64_STANDARD_NO_PAD.decode(text.trim_end_matches('='));
            Val::Bytes(Cow::Owned(bytes.map_err(|_| Fault::Invalid("Base64 string"))?))
        }
        _ => return Ok(None),
    }))
}
