use super::*;

const ORDER: &str = r#"{"id": 12, "big": 9007199254740993, "city": "K\u00f6ln \ud83d\ude00", "key": "k",
    "user": {"id": "7", "name": "Ann Lee", "gone": null}, "items": [{"sku": "a"}, {"sku": "b"}],
    "tags": ["red", "blue"], "http.status": 404, "price": 12.50, "url": "\/?page=2"}"#;

fn record(value: &[u8]) -> Borrowed<'_> {
    Borrowed {
        offset: 0,
        timestamp: 0,
        key: Some(b"user-1"),
        value: Some(value),
        headers: vec![(b"trace.id", Some(b"abc==")), (b"none", None)],
    }
}

fn verdict(filter: &str, value: &[u8]) -> Result<bool, Untestable> {
    let parsed = filter.parse::<Filter>().expect(filter);
    parsed.matches(&record(value))
}

fn matches(filter: &str, value: &[u8]) -> bool {
    verdict(filter, value).expect(filter)
}

/// Tests a record whose field `v` is this JSON.
fn verdict_on(filter: &str, json: &str) -> Result<bool, String> {
    verdict(filter, format!(r#"{{"v": {json}}}"#).as_bytes()).map_err(|it| it.to_string())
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
        ("placed < 2027-02-30", "no such time"),
        ("placed = 2027-02-30", "no such time"),
        ("placed>=2026-12-19T25:00", "no such time"),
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
fn a_date_and_a_timestamp_are_compared_as_times() {
    // Each is 2026-12-19T18:00:00Z.
    for field in [
        "1797703200",
        "1797703200.0",
        "1797703200000",
        "1797703200000000",
        "1797703200000000000",
        r#""1797703200000""#,
        r#""2026-12-19T18:00:00.000Z""#,
        r#""2026-12-20T03:00:00+09:00""#,
    ] {
        for (filter, wanted) in [
            ("v < 2026-12-20", true),
            ("v < '2026-12-20'", true),
            ("v >= 2026-12-20", false),
            ("v>=2026-12-19", true),
            ("v < 2026-12-19", false),
            ("v = 2026-12-19T20:00:00+02:00", true),
            ("v > 2026-12-19 17:59:59.999", true),
            ("v > 2026-12-19T13:00-05:00", false),
        ] {
            assert_eq!(verdict_on(filter, field), Ok(wanted), "{filter}: {field}");
        }
    }
    for (filter, field, wanted) in [
        ("v < 2026-12-20", "0", true),
        ("v < 2026-12-20", "null", false),
        ("v < 2026-12-20", r#""never""#, false),
        ("v < 2026-12-20", "20261219", true),
        ("v < 2026-12-20", r#""9999-12-31T23:59:59Z""#, false),
        ("v = 2026-12-20", r#""2026-12-20""#, true),
        ("v != 2026-12-20", r#""A-7""#, true),
        ("v >= '2026-12'", r#""2026-12-01T00:00:00Z""#, true),
        ("v < '2026-12-20'", r#""2026-12-19 10:00:00 UTC""#, true),
        ("v > abc", "null", false),
    ] {
        assert_eq!(verdict_on(filter, field), Ok(wanted), "{filter}: {field}");
    }
}

#[test]
fn a_field_that_cannot_be_compared_is_refused_with_the_cause() {
    for (filter, field, cause) in [
        ("v < 2026-12-20", "20806", "20807 for days"),
        ("v = 2026-12-20", "20807", "20807 for days"),
        ("v = 2026-12-19", "1797703200000", "bounds"),
        ("v < 2026-12-20", r#""12/19/2026""#, "not a time"),
        ("v < 2026-12-20T00:00Z", r#""2026-12-19T23:00""#, "no zone"),
        ("v < 12/20/2026", "1797703200000", "not a text"),
        ("v < yesterday", r#""2026-12-19T18:00:00Z""#, "is a time"),
        ("v < '2027-02-30'", r#""2026-12-19""#, "is a time"),
        ("v > '100'", "9", "without quotes"),
        ("v > 1000", r#""1,200.50""#, "not a plain number"),
        ("v > 1797703200", r#""2027-01-01""#, "not a plain number"),
        ("not v > 5", r#"[1, "$9"]"#, "`$9`"),
        ("v > 5 or v = 1", r#""$9""#, "`$9`"),
    ] {
        let error = verdict_on(filter, field).expect_err(filter);
        assert!(error.contains(cause), "{filter}: {error}");
    }
    assert_eq!(verdict_on("skip-errors: not v > 5", r#""$9""#), Ok(false));
    assert_eq!(verdict_on("skip-errors: not v > 5", "1"), Ok(true));
    // The rest of the filter decides.
    assert_eq!(verdict_on("v > 5", r#"["$9", 9]"#), Ok(true));
    assert_eq!(verdict_on("v > 5 or v ~ 9", r#""$9""#), Ok(true));
    assert_eq!(verdict_on("v > 5 and not v ~ $", r#""$9""#), Ok(false));
}

#[test]
fn a_comparison_that_may_mean_the_record_itself_needs_that_field_in_the_value() {
    for filter in ["timestamp > 2026-12-19", "offset>=3", "not partition = 0"] {
        let error = verdict_on(filter, "1").expect_err(filter);
        assert!(error.contains("the record's own"), "{filter}: {error}");
    }
    assert_eq!(verdict_on("value.offset > 3", "1"), Ok(false));
    assert!(!matches("offset=3", b"GET /?offset=4"));
    assert!(!matches("offset > 3", br#"{"offset": null}"#));
    assert!(matches("offset > 3", br#"{"offset": 4}"#));
}

#[test]
fn outside_utc_a_timestamp_is_compared_only_with_a_time_that_has_a_zone() {
    let in_tokyo = |filter: &str, value: &[u8]| {
        let zone = Zone::ahead_of_utc(9 * 60).expect("an offset");
        let parsed = filter.parse::<Filter>().expect(filter).in_zone(zone);
        parsed.matches(&record(value)).map_err(|it| it.to_string())
    };
    let error = in_tokyo("value < 2026-12-20", b"1797703200000").expect_err("no zone");
    let forms = "2026-12-20T00:00:00Z for UTC, or 2026-12-20T00:00:00+09:00 for local time";
    assert!(error.ends_with(forms), "{error}");
    let local = "value < 2026-12-20T00:00:00+09:00";
    assert_eq!(in_tokyo(local, b"1797703200000"), Ok(false));
    assert_eq!(in_tokyo("value < 2026-12-20", b"2026-12-19"), Ok(true));
}

#[test]
fn a_comparison_refuses_a_value_that_only_its_schema_can_read() {
    let undecoded = Err(Untestable::Undecoded("value"));
    let by_id = b"\0\0\0\0\x07\x06ann\x02";
    let by_guid = [&[1; 17][..], b"\x06ann"].concat();
    for value in [&by_id[..], &by_guid] {
        for filter in ["total > 0", "total>0", "not total > 0", "value = ann"] {
            assert_eq!(verdict(filter, value), undecoded, "{filter}");
        }
        for filter in ["ann", "value ~ ann", "value != null", "key = user-1"] {
            assert!(matches(filter, value), "{filter}");
        }
    }
    let mut by_header = record(b"\x06ann");
    by_header.headers.push((b"__value_schema_id", Some(by_id)));
    let filter = "total > 0".parse::<Filter>().expect("a filter");
    assert_eq!(filter.matches(&by_header), undecoded);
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
