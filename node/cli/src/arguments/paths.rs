//! Expands `~` and environment variables in paths.
//!
//! The shell does not do that for paths in a config file, in a variable, or after `--data=`.

use super::error::PathError;
use super::variables::Environment;

/// Expands a leading `~`, every `${NAME}`, and every path component of the form `$NAME`.
pub fn expanded(path: &str, environment: &Environment) -> Result<String, PathError> {
    let value = |name: &str| {
        let found = environment.get(name).and_then(|it| it.to_str());
        found.ok_or_else(|| PathError::UnsetVariable {
            path: path.into(),
            name: name.into(),
        })
    };
    let is_name = |it: &str| {
        it.starts_with(|it: char| !it.is_ascii_digit())
            && it.chars().all(|it| it.is_ascii_alphanumeric() || it == '_')
    };
    let mut parts = Vec::new();
    for (index, mut part) in path.split('/').enumerate() {
        let mut done = String::new();
        if index == 0 && part == "~" {
            (done, part) = (value("HOME")?.into(), "");
        } else if index == 0 && part.starts_with('~') {
            return Err(PathError::OtherHome(part.into()));
        } else if let Some(name) = part.strip_prefix('$').filter(|it| is_name(it)) {
            (done, part) = (value(name)?.into(), "");
        }
        while let Some((before, after)) = part.split_once("${") {
            let named = after.split_once('}').filter(|it| is_name(it.0));
            let (name, after) =
                named.ok_or_else(|| PathError::MalformedVariable { path: path.into() })?;
            done += before;
            done += value(name)?;
            part = after;
        }
        parts.push(done + part);
    }
    Ok(parts.join("/"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_is_expanded_or_refused() {
        let environment =
            Environment::from([("HOME".into(), "/h".into()), ("N".into(), "7".into())]);
        for (path, wanted) in [
            ("~", Some("/h")),
            ("~/log", Some("/h/log")),
            ("$HOME/log", Some("/h/log")),
            ("${HOME}/log-${N}x", Some("/h/log-7x")),
            ("./~/a~/b$c/$", Some("./~/a~/b$c/$")),
            ("~kim/log", None),
            ("$UNSET/log", None),
            ("${N:-1}", None),
            ("${N", None),
        ] {
            assert_eq!(
                expanded(path, &environment).ok().as_deref(),
                wanted,
                "{path}"
            );
        }
    }
}
