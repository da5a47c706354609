//! Parses `--node-id`.

/// Takes a number, or a name that ends in a dash and a number, as the pods of a Kubernetes StatefulSet have.
pub fn node_id(text: &str) -> Result<i32, &'static str> {
    let is_name = text.starts_with(|it: char| it.is_ascii_alphabetic());
    let number = text
        .rsplit_once('-')
        .filter(|_| is_name)
        .map_or(text, |it| it.1);
    let id = number.parse().ok().filter(|id| *id >= 0);
    id.ok_or(
        "expected a number from 0 to 2147483647, or a name that ends in one, such as seedlog-2",
    )
}

#[cfg(test)]
mod tests {
    use super::node_id;

    #[test]
    fn an_id_is_a_number_or_the_ordinal_of_a_pod() {
        assert_eq!(
            ["7", "seedlog-0", "shop-2-seedlog-12"].map(node_id),
            [Ok(7), Ok(0), Ok(12)]
        );
        for text in [
            "",
            "-1",
            "1-2",
            "seedlog",
            "seedlog-",
            "seedlog2",
            "seedlog-1.seedlog",
            "a-2147483648",
        ] {
            assert!(node_id(text).is_err(), "{text}");
        }
    }
}
