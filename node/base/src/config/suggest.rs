//! Suggests the closest known name for a mistyped one.
//!
//! A distant name is never suggested, because following that advice would change the wrong setting.

/// Ignores case, and treats `-`, `_` and `.` alike.
fn normalised(name: &str) -> String {
    name.to_lowercase().replace(['_', '.'], "-")
}

/// The known name that differs from `name` by a typo at most.
pub fn closest<T: AsRef<str>>(name: &str, known: impl IntoIterator<Item = T>) -> Option<T> {
    let name = normalised(name);
    let edits_max = if name.len() < 8 { 1 } else { 2 };
    let with_edits = |it: T| (strsim::osa_distance(&normalised(it.as_ref()), &name), it);
    let (edits, closest) = known.into_iter().map(with_edits).min_by_key(|it| it.0)?;
    (edits <= edits_max).then_some(closest)
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_a_typo_gets_a_suggestion() {
        let known = ["data", "rack", "node-id", "peer-listen", "advertise"];
        for (name, wanted) in [
            ("NODE_ID", Some("node-id")),
            ("dtaa", Some("data")),
            ("pear_listen", Some("peer-listen")),
            ("port", None),
            ("auto", None),
            ("num.partitions", None),
        ] {
            assert_eq!(super::closest(name, known), wanted, "{name}");
        }
    }
}
