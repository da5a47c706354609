//! `ssl.principal.mapping.rules`: turns the subject of a client's certificate into a user's name.

use regex_lite::{Regex, RegexBuilder};

/// One rule and its comma. A backslash escapes a slash in the pattern and in the replacement.
const RULE: &str = r"^(?:DEFAULT|RULE:((?:\\.|[^\\/])*)/((?:\\.|[^\\/])*)/([LU]?))\s*(?:,\s*|$)";

/// A match takes memory for each group in each state of the compiled pattern, so both are bounded.
const COMPILED_BYTES_MAX: usize = 128 << 10;
const GROUPS_MAX: usize = 32;

#[derive(Clone, Debug)]
enum Rule {
    /// The name is the subject.
    Default,
    Replace {
        /// The pattern, anchored at both ends.
        whole: Regex,
        /// In the syntax of `regex_lite`.
        replacement: String,
        change_case: fn(&str) -> String,
    },
}

/// The rules, of which the first that matches applies.
#[derive(Clone, Debug)]
pub struct PrincipalRules(Vec<Rule>);

impl Default for PrincipalRules {
    fn default() -> PrincipalRules {
        PrincipalRules(vec![Rule::Default])
    }
}

/// Translates a replacement from Java's syntax, where `$1a` is the first group and a letter.
fn replacement(java: &str, pattern: &Regex) -> Result<String, String> {
    let (mut text, mut rest) = (String::new(), java.chars().peekable());
    while let Some(next) = rest.next() {
        match next {
            '\\' if rest.next_if_eq(&'$').is_some() => text += "$$",
            '\\' => text.extend(rest.next()),
            '$' => {
                let mut group = None;
                let longer = |group: Option<usize>, digit: char| {
                    let number = group.unwrap_or(0) * 10 + digit.to_digit(10)? as usize;
                    (number < pattern.captures_len()).then_some(number)
                };
                while let Some(digit) = rest.next_if(|it| longer(group, *it).is_some()) {
                    group = longer(group, digit);
                }
                let group = group.ok_or(format!(
                    "in {java}, a $ is not followed by the number of a group"
                ))?;
                text += &format!("${{{group}}}");
            }
            other => text.push(other),
        }
    }
    Ok(text)
}

impl Rule {
    fn new(pattern: &str, java_replacement: &str, case: &str) -> Result<Rule, String> {
        // The pattern must compile by itself, or a stray parenthesis could escape the anchors.
        let compile = |it: &str| RegexBuilder::new(it).size_limit(COMPILED_BYTES_MAX).build();
        let whole = compile(pattern).and_then(|_| compile(&format!("^(?:{pattern})$")));
        let whole = whole.map_err(|error| format!("cannot compile {pattern}: {error}"))?;
        if whole.captures_len() - 1 > GROUPS_MAX {
            return Err(format!("{pattern} has more than {GROUPS_MAX} groups"));
        }
        Ok(Rule::Replace {
            replacement: replacement(java_replacement, &whole)?,
            whole,
            change_case: match case {
                "L" => str::to_lowercase,
                "U" => str::to_uppercase,
                _ => str::to_owned,
            },
        })
    }
}

impl PrincipalRules {
    /// Parses Kafka's syntax: `DEFAULT` and `RULE:pattern/replacement/[LU]`, separated by commas.
    pub fn parse(text: &str) -> Result<PrincipalRules, String> {
        let syntax = Regex::new(RULE).expect("a valid pattern");
        let (mut rules, mut rest) = (Vec::new(), text.trim());
        while !rest.is_empty() || rules.is_empty() {
            let found = syntax.captures(rest);
            let found = found
                .ok_or("expected DEFAULT or RULE:pattern/replacement/[LU], separated by commas")?;
            rules.push(match found.get(1) {
                Some(pattern) => Rule::new(pattern.as_str(), &found[2], &found[3])?,
                None => Rule::Default,
            });
            rest = &rest[found[0].len()..];
        }
        Ok(PrincipalRules(rules))
    }

    /// The name for this subject, unless no rule matches it.
    pub fn apply(&self, subject: &str) -> Option<String> {
        self.0.iter().find_map(|rule| match rule {
            Rule::Default => Some(subject.into()),
            Rule::Replace {
                whole,
                replacement,
                change_case,
            } => {
                let mut name = String::new();
                whole.captures(subject)?.expand(replacement, &mut name);
                Some(change_case(&name))
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_rule_that_matches_the_whole_subject_applies() {
        let text = r"RULE:CN=(\w+),OU=apps/$1_app/U, RULE:^CN=(.*?),O=a\/b$/$10\$\//L";
        let rules = PrincipalRules::parse(text).expect("valid");
        assert_eq!(rules.apply("CN=web,OU=apps").as_deref(), Some("WEB_APP"));
        assert_eq!(rules.apply("CN=Ann,O=a/b").as_deref(), Some("ann0$/"));
        assert_eq!(rules.apply("CN=web,OU=apps,O=other"), None);
        let rules = PrincipalRules::parse(&format!("{text},DEFAULT")).expect("valid");
        assert_eq!(rules.apply("CN=x").as_deref(), Some("CN=x"));
    }

    #[test]
    fn a_rule_may_bound_the_length_of_each_part() {
        let rules = PrincipalRules::parse("RULE:CN=([^,]{1,255}),OU=([^,]{1,255})/$1@$2/");
        assert_eq!(
            rules.expect("valid").apply("CN=a,OU=b").as_deref(),
            Some("a@b")
        );
    }

    #[test]
    fn a_malformed_rule_is_refused() {
        for text in [
            "",
            "default",
            "RULE:a/b",
            "RULE:a/b/X",
            "RULE:a)|(b/c/",
            "RULE:(a)/$2/",
            "RULE:(?=a)/b/",
            "RULE:(a{99}){99}/b/",
            &format!("RULE:{}/b/", "(a)".repeat(33)),
        ] {
            assert!(PrincipalRules::parse(text).is_err(), "{text}");
        }
    }
}
