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

#[test]
fn the_usual_spellings_select_the_paid_order() {
    let paid =
        br#"{"id":1,"state":"paid","total":1200.5,"unit price":3,"by":"O'Brien","key":"OR"}"#;
    let open = br#"{"id":2,"state":"open","total":9,"unit price":4,"by":"Lee","key":"WA"}"#;
    for filter in [
        "state = 'paid'",
        "state='paid'",
        "state === 'paid'",
        "state = paid AND total > 5",
        "state = paid And total > 5",
        "state = paid\n\tAND total > 5",
        "state = paid && total > 5",
        "state=paid&&total>5",
        "state = gone OR total > 100",
        "state = gone || total > 100",
        "(state = paid or state = open) and total > 100",
        "(state = paid)AND(total > 5)",
        "((state = paid))",
        "(paid) AND (total)",
        "total > 100 and (state = ')' or (id = 1 and id < 2))",
        "id = 1 OR id = 2 AND total > 100",
        "$.state = paid",
        "$['state'] = paid",
        "'state' = 'paid'",
        r#""unit price" < 4"#,
        "unit price = 3",
        "$.key = OR AND total > 5",
        "state <> open",
        "state<>open",
        "state !== open",
        "not state = open",
        "NOT state = open AND total > 5",
        "total > 5 and not (state = open or id = 3)",
        "!(state = open)",
        "not not state = paid",
        "NOT 'open'",
        "not (open)",
        "paid AND total",
        "by = O'Brien and state = 'paid'",
        "by = 'O''Brien'",
        r"by = 'O\'Brien'",
        "total = 1,200.5",
        "WHERE state = 'paid' AND total > 5",
    ] {
        assert!(matches(filter, paid), "{filter} must match");
        assert!(!matches(filter, open), "{filter} must not match");
    }
    check(
        &["items[*].sku = b", "header['trace.id'] = abc=="],
        &["$.key = user-1"],
    );
}

#[test]
fn plain_text_is_found_as_it_is_written() {
    for text in [
        "can't",
        "can't find the users' files",
        "'tis",
        "NOT FOUND",
        "404 Not Found",
        "not (yet) done",
        "!important",
        "!!!!!!!!!!!!",
        "(null)",
        "f(x",
        "()",
        ":-)",
        "a||b",
        "a -> b",
        "a=>b",
        "List<String>",
        "Ann <ann@example.org>",
        "WHERE id = 5",
        "<b> x </b>",
        "page=2&size=3",
        "retries=3 exceeded",
        "user is null",
        "Exception in [main]",
        "looks like 'rain'",
        "error: x = 5",
        "SELECT a FROM t WHERE id = 5",
        "(errno = 5)",
        "{'id': 12}",
        "5\" pipe",
        "AND",
    ] {
        assert!(matches(text, format!("x {text} y").as_bytes()), "{text}");
        assert!(!matches(text, b"null found done important"), "{text}");
    }
    assert!(matches("404 and not found", b"404 Not Found"));
    assert!(matches("can't or won't", b"it won't"));
}

#[test]
fn an_unquoted_value_keeps_its_words_and_signs() {
    for (filter, value) in [
        ("v = WAR AND PEACE", "WAR AND PEACE"),
        ("v ~ a and v = make && make install", "make && make install"),
        ("v = Smith (jr)", "Smith (jr)"),
        ("v = :)", ":)"),
        ("v = <b>", "<b>"),
        ("v = 1,000", "1,000"),
        ("v = ~/notes", "~/notes"),
        ("v ~ failed code=3", "it failed code=3"),
        (r#"v ~ "id":12"#, r#"{"id":12}"#),
        (r#"v = "C:\dir""#, r"C:\dir"),
        ("v > 2024-01-01", "2024-01-02"),
        ("v >= 1.2.3", "1.2.4"),
        ("v < 12:30", "09:00"),
    ] {
        let record = |value| serde_json::json!({"v": value}).to_string();
        assert!(matches(filter, record(value).as_bytes()), "{filter}");
    }
}

#[test]
fn a_comparison_that_is_not_understood_gets_the_right_form() {
    for (filter, form) in [
        ("total > 1,000", "total > 1000.5"),
        ("total>1,000", "total > 1000.5"),
        ("total < 9,5", "total > 1000.5"),
        ("total >= $10", "total > 1000.5"),
        ("total > 10k", "total > 1000.5"),
        ("total => 5", "total >= 5"),
        ("total=<5", "total >= 5"),
        ("total ≥ 5", "total >= 5"),
        ("total gt 5", "total >= 5"),
        ("name =~ ann", "~ for contains"),
        ("name !~ ann", "~ for contains"),
        ("name LIKE 'a%'", "name ~ ann"),
        ("name.contains('a')", "name ~ ann"),
        ("state in ('a', 'b')", "state = paid or state = open"),
        ("state NOT IN (a)", "state = paid or state = open"),
        ("state = (a or b)", "state = paid or state = open"),
        ("state IS NOT NULL", "state != null"),
        ("total between 1 and 5", "total >= 1 and total <= 5"),
        ("1 < total < 5", "total > 5"),
        ("5 < total", "field comes first"),
        ("lower(name) = ann", "one field"),
        ("not lower(name) = ann", "one field"),
        ("total % 2 = 0", "one field"),
        ("$..sku = a", "one field"),
        ("state = paid total > 5", "join comparisons"),
        ("state = paid, total > 5", "join comparisons"),
        ("state = paid & total > 5", "join comparisons"),
        ("state = paid AND", "join comparisons"),
        ("state = 'paid", "name = 'Ann Lee'"),
        ("state = “paid”", "name = 'Ann Lee'"),
        ("(state = paid or id = 1", "parenthesis"),
        ("state = paid or id = 1)", "parenthesis"),
        ("(id = 1) (id = 2)", "parenthesis"),
        ("id = 1 AND NOT timeout", "NOT \"timeout\""),
        ("id = 1 and not timeout", "NOT \"timeout\""),
        ("state != open adn total > 5", "join comparisons"),
        ("total > 100 limit 10", "may follow the value"),
        ("state = paid;", "may follow the value"),
        ("state = pa*", "name ~ ann"),
        ("state not = open", "total >= 5"),
        ("state is 'paid'", "total >= 5"),
        ("$[?(@.state=='paid')]", "one field"),
        ("id = 1 &&", "empty term"),
        (
            &format!("{}a = 1{}", "(".repeat(500), ")".repeat(500)),
            "8 levels",
        ),
        (&format!("{}a = 1", "not ".repeat(250)), "8 levels"),
        (&["(a or b)"; 9].join(" AND "), "16 terms"),
    ] {
        let error = filter.parse::<Filter>().expect_err(filter);
        assert!(error.contains(form), "{filter}: {error}");
    }
}

#[test]
fn no_sequence_of_tokens_makes_the_parser_panic() {
    let tokens = [
        "é", " ", "(", ")", "'", "\"", "\\", "=", ".", "[", "not ", " or ", "&&", "!", "1,",
        "header",
    ];
    for mut number in 0..tokens.len().pow(4) {
        let mut text = String::new();
        for _ in 0..4 {
            text += tokens[number % tokens.len()];
            number /= tokens.len();
        }
        for text in [format!("{text} = 1"), format!("a = {text}"), text] {
            assert!(text.parse::<Filter>().err().is_none_or(|it| !it.is_empty()));
        }
    }
}
