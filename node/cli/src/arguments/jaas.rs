//! Parses and writes `sasl.jaas.config`: a login module, a control flag, options, and a semicolon.

use std::collections::BTreeMap;

use seedlog_core::sasl::Mechanism;

const FORM: &str =
    "sasl.jaas.config must have the form MODULE required username=\"NAME\" password=\"PASSWORD\";";
const UNCLOSED: &str = "sasl.jaas.config lacks a closing quote";

enum Token {
    Text(String),
    Equals,
    End,
}

fn tokens(text: &str) -> Result<Vec<Token>, &'static str> {
    let (mut chars, mut tokens) = (text.chars().peekable(), Vec::new());
    while let Some(first) = chars.next() {
        let mut text = String::new();
        tokens.push(match first {
            _ if first.is_whitespace() => continue,
            '=' => Token::Equals,
            ';' => Token::End,
            '"' | '\'' => loop {
                text.push(match chars.next().ok_or(UNCLOSED)? {
                    it if it == first => break Token::Text(text),
                    '\\' => match chars.next().ok_or(UNCLOSED)? {
                        'n' => '\n',
                        'r' => '\r',
                        't' => '\t',
                        other => other,
                    },
                    other => other,
                });
            },
            _ => {
                text.push(first);
                let is_plain = |it: &char| !it.is_whitespace() && !"=;\"'".contains(*it);
                text.extend(std::iter::from_fn(|| chars.next_if(is_plain)));
                Token::Text(text)
            }
        });
    }
    Ok(tokens)
}

/// The options of the one login module.
pub fn options(text: &str) -> Result<BTreeMap<String, String>, &'static str> {
    let [Token::Text(_), Token::Text(_), options @ .., Token::End] = &tokens(text)?[..] else {
        return Err(FORM);
    };
    let option = |tokens: &[Token]| match tokens {
        [Token::Text(name), Token::Equals, Token::Text(value)] => Ok((name.clone(), value.clone())),
        _ => Err(FORM),
    };
    options.chunks(3).map(option).collect()
}

/// The value for a login with a password.
pub fn config(mechanism: Mechanism, user: &str, password: &str) -> String {
    let module = match mechanism {
        Mechanism::Plain => "plain.PlainLoginModule",
        _ => "scram.ScramLoginModule",
    };
    let [user, password] = [user, password].map(|it| it.replace('\\', "\\\\").replace('"', "\\\""));
    format!(
        "org.apache.kafka.common.security.{module} required username=\"{user}\" password=\"{password}\";"
    )
}
