//! `ssl.principal.mapping.rules`: maps the distinguished name in a client's certificate to a user name.

use regex::Regex;

/// The rules in order. The first that matches wins.
#[derive(Debug, Clone)]
pub struct PrincipalRules(Vec<Rule>);

#[derive(Debug, Clone)]
enum Rule {
    /// Uses the whole distinguished name.
    Default,
    Rewrite {
        pattern: Regex,
        replacement: String,
        case: Option<char>,
    },
}

impl Default for PrincipalRules {
    fn default() -> Self {
        Self(vec![Rule::Default])
    }
}

impl PrincipalRules {
    /// Reads `DEFAULT` and `RULE:pattern/replacement/[L|U]`, separated by commas.
    pub fn parse(text: &str) -> Result<Self, String> {
        let mut rules = Vec::new();
        let mut rest = text.trim();
        while !rest.is_empty() {
            if let Some(behind) = rest.strip_prefix("DEFAULT") {
                rules.push(Rule::Default);
                rest = behind;
            } else {
                let rule = rest
                    .strip_prefix("RULE:")
                    .ok_or_else(|| format!("{rest:?} begins with neither RULE: nor DEFAULT"))?;
                let (pattern, behind) = part(rule).ok_or("a rule has no / after its pattern")?;
                let (replacement, behind) = part(behind).ok_or("a rule has no / after its replacement")?;
                let case = behind.chars().next().filter(|c| matches!(c, 'L' | 'U'));
                let pattern = Regex::new(&format!("^(?:{pattern})$"))
                    .map_err(|cause| format!("a pattern is invalid: {cause}"))?;
                rules.push(Rule::Rewrite { pattern, replacement: groups(&replacement), case });
                rest = if case.is_some() { behind.get(1..).unwrap_or_default() } else { behind };
            }
            rest = match rest.trim_start().strip_prefix(',') {
                Some(next) => next.trim_start(),
                None if rest.trim().is_empty() => "",
                None => return Err(format!("expected a comma at {rest:?}")),
            };
        }
        if rules.is_empty() { Ok(Self::default()) } else { Ok(Self(rules)) }
    }

    /// The user's name, or `None` if no rule matches.
    pub fn apply(&self, name: &str) -> Option<String> {
        self.0.iter().find_map(|rule| match rule {
            Rule::Default => Some(name.to_owned()),
            Rule::Rewrite { pattern, replacement, case } => {
                let found = pattern.captures(name)?;
                let mut user = String::new();
                found.expand(replacement, &mut user);
                Some(match case {
                    Some('L') => user.to_lowercase(),
                    Some(_) => user.to_uppercase(),
                    None => user,
                })
            }
        })
    }
}

/// Splits at the next unescaped slash.
fn part(text: &str) -> Option<(String, &str)> {
    let mut escaped = false;
    for (at, c) in text.char_indices() {
        if c == '/' && !escaped {
            return Some((text.get(..at)?.replace("\\/", "/"), text.get(at + 1..)?));
        }
        escaped = c == '\\' && !escaped;
    }
    None
}

/// Converts a Java replacement string. In Java, `$1x` is a group followed by a letter. The regex crate needs braces for
/// that.
fn groups(replacement: &str) -> String {
    let mut out = String::new();
    let mut rest = replacement.chars().peekable();
    while let Some(c) = rest.next() {
        match (c, rest.peek().copied()) {
            ('$', Some(digit)) if digit.is_ascii_digit() => {
                rest.next();
                out.extend(['$', '{', digit, '}']);
            }
            ('$', _) => out.push_str("$$"),
            _ => out.push(c),
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rules_of_kafkas_documentation_give_its_names() {
        let rules = PrincipalRules::parse(
            "RULE:^CN=(.*?),OU=ServiceUsers.*$/$1/,RULE:^CN=(.*?),OU=(.*?),O=(.*?),L=(.*?),ST=(.*?),C=(.*?)$/$1@$2/L, \
             RULE:^.*[Cc][Nn]=([a-zA-Z0-9.]*).*$/$1/L,DEFAULT",
        )
        .unwrap();
        let name = |subject: &str| rules.apply(subject).unwrap();
        assert_eq!(name("CN=serviceuser,OU=ServiceUsers,O=Unknown,L=Unknown,ST=Unknown,C=Unknown"), "serviceuser");
        assert_eq!(name("CN=adminUser,OU=Admin,O=Unknown,L=Unknown,ST=Unknown,C=Unknown"), "adminuser@admin");
        assert_eq!(name("OU=x,CN=Kafka"), "kafka");
        assert_eq!(name("O=x"), "O=x");
    }

    #[test]
    fn rules_match_the_whole_name_and_invalid_ones_are_rejected() {
        let rules = PrincipalRules::parse(r"RULE:CN=([a-z]+)/$1x\/y/U").unwrap();
        assert_eq!(rules.apply("CN=bob").as_deref(), Some("BOBX/Y"));
        assert_eq!(rules.apply("CN=bob,O=x"), None);
        for bad in ["RULE:a", "RULE:a/b", "RULE:(/b/", "ROLE:a/b/", "DEFAULT DEFAULT", "RULE:a/b/X"] {
            assert!(PrincipalRules::parse(bad).is_err(), "{bad}");
        }
    }
}
