use super::*;

const ORDER: &str = r#"{"id": 12, "big": 9007199254740993, "city": "K\u00f6ln \ud83d\ude00", "key": "k",
    "user": {"id": "7", "name": "Ann Lee", "gone": null}, "items": [{"sku": "a"}, {"sku": "b"}],
    "tags": ["red", "blue"], "http.status": 404, "price": 12.50, "url": "\/?page=2"}"#;

fn matches(filter: &str, value: &[u8]) -> bool {
    let record = Borrowed {
        offset: 0,
        timestamp: 0,
        key: Some(b"user-1"),
        value: Some(value),
        headers: vec![(b"trace.id", Some(b"abc==")), (b"none", None)],
    };
    filter.parse::<Filter>().expect(filter).matches(&record)
}

#[track_caller]
fn check(passing: &[&str], failing: &[&str]) {
    for filter in passing {
        assert!(matches(filter, ORDER.as_bytes()), "{filter} must match");
    }
    for filter in failing {
        assert!(
            !matches(filter, ORDER.as_bytes()),
            "{filter} must not match"
        );
    }
}

#[test]
fn a_text_is_found_whatever_its_case_escapes_and_spacing() {
    let passing = [
        "KÖLN 😀",
        r"k\u00f6ln",
        r#""id":12,"#,
        r#""id" : 12"#,
        "ann lee",
        "USER-1",
        "abc==",
        "trace",
        "/?page",
    ];
    check(&passing, &["bonn", "annlee", r#""id":13"#]);
    assert!(matches("köln", b"\0\0\0\0\x07\xffK\xc3\xb6ln"));
    assert!(matches("ΟΔΟΣ", "οδος".as_bytes()));
    assert!(!matches("x", r"\ud83d\u12é\".as_bytes()));
}

#[test]
fn a_field_is_compared_by_its_value() {
    let passing = [
        "id = 12",
        "id=12",
        "id == 12.0",
        "id != 1",
        "id >= 12",
        "price < 12.6",
        "user.id = 7",
        "user.name = Ann Lee",
        "user.name ~ LEE",
        "user.name > Am",
        "user.gone = null",
        "big = 9007199254740993",
        "city ~ köln",
        "http.status = 404",
        "user.name != 5",
    ];
    let failing = [
        "id = 1",
        "id > 12",
        "user.id = 12",
        "user.name = ann lee",
        "big = 9007199254740992",
        "absent != 1",
        "id.x = 12",
        "user.name > 5",
        r#"price = "12.5""#,
        "http = 404",
    ];
    check(&passing, &failing);
}

#[test]
fn a_path_enters_arrays_keys_and_headers() {
    let passing = [
        "tags = blue",
        "tags[0] = red",
        "items.sku = b",
        "items[1].sku = b",
        "key = user-1",
        "value.key = k",
        "value ~ ann",
        "header.trace.id = abc==",
        "header.none = null",
    ];
    check(
        &passing,
        &[
            "tags[0] = blue",
            "items.0.sku = b",
            "key = k",
            "header.trace = abc==",
        ],
    );
    assert!(matches("a = 1", b"\0\0\0\0\x07{\"a\":1}"));
    assert!(matches("value = hi", b"\"hi\"") && matches("value ~ warn", b"[WARN] x"));
    assert!(!matches("a = 1", "[".repeat(100_000).as_bytes()));
    let deep = format!("{}{{\"a\":1}}{}", "[".repeat(10_000), "]".repeat(10_000));
    assert!(!matches("a = 1", deep.as_bytes()));
}

#[test]
fn and_binds_before_or_and_quotes_make_a_text() {
    let passing = [
        "id = 12 and köln",
        "id = 1 and bonn or tags = red",
        "page=2",
        r#""ann lee""#,
    ];
    check(
        &passing,
        &[
            "id = 12 and bonn",
            "page = 2",
            r#""ann and lee""#,
            r#""id = 12""#,
        ],
    );
}

#[test]
fn a_bad_filter_names_its_cause() {
    for (filter, cause) in [
        (" ", "empty term"),
        ("a and  and b", "empty term"),
        ("id =", "needs a value"),
        (&["a"; 17].join(" or "), "16 terms"),
        (&"a".repeat(1_025), "1024 bytes"),
    ] {
        let error = filter.parse::<Filter>().expect_err(filter);
        assert!(error.contains(cause), "{error}");
    }
}
