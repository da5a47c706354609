use crate::job::Style::Plain;
use crate::schema::{Schema, SchemaType};
use crate::testing::*;

/// Takes `'` for `"`.
fn json(text: &str) -> Schema {
    schema(SchemaType::Json, &text.replace('\'', "\""), &[])
}

/// Each row has the keywords of a wider and of a narrower schema, and why the narrower cannot read the wider.
#[track_caller]
fn assert_widens(rows: &[(&str, &str, &str)]) {
    for (wider, narrower, cause) in rows {
        let [wider, narrower] = [wider, narrower].map(|it| json(&format!("{{{it}}}")));
        assert_verdict(&wider, &wider, "");
        assert_verdict(&wider, &narrower, "");
        assert_verdict(&narrower, &wider, cause);
    }
}

const LATER: &str = "'$schema':'https://json-schema.org/draft/2020-12/schema'";

#[test]
fn types_and_scalars_may_only_widen() {
    let draft4 = "'$schema':'http://json-schema.org/draft-04/schema#','maximum':5";
    assert_widens(&[
        (
            "'title':'a','description':'b','default':1,'$id':'x'",
            "'title':'c'",
            "",
        ),
        ("", "'type':'string'", "does not allow the type object"),
        (
            "'type':'number'",
            "'type':'integer'",
            "does not allow the type number",
        ),
        (
            "'type':['string','null']",
            "'type':'string'",
            "does not allow the type null",
        ),
        ("'enum':[1,'a']", "'const':1", "its enum lacks \"a\""),
        (
            "'type':'string'",
            "'enum':['a']",
            "only the values of its enum",
        ),
        ("'maxLength':6", "'maxLength':5", "maxLength"),
        ("", "'maxLength':5", "maxLength"),
        ("'minLength':1", "'minLength':2", "minLength"),
        ("'type':'null'", "'type':'null','minLength':2", ""),
        ("", "'pattern':'a'", "pattern is new"),
        ("", "'format':'uuid'", ""),
        ("", "'contentEncoding':'base64'", "contentEncoding is new"),
        ("'maximum':6", "'maximum':5", "maximum"),
        ("'maximum':5", "'exclusiveMaximum':5", "maximum"),
        (
            draft4,
            &format!("{draft4},'exclusiveMaximum':true"),
            "maximum",
        ),
        ("'minimum':-1", "'minimum':0", "minimum"),
        ("'exclusiveMinimum':0", "'exclusiveMinimum':1", "minimum"),
        ("'multipleOf':0.1", "'multipleOf':0.3", "multipleOf"),
        ("", "'multipleOf':2", "multipleOf"),
    ]);
    assert_verdict(
        &json("{'pattern':'a'}"),
        &json("{'pattern':'b'}"),
        "pattern",
    );
    assert_verdict(&json("true"), &json("false"), "");
    assert_verdict(&json("false"), &json("true"), "not allowed");
}

#[test]
fn objects_may_only_widen() {
    let (closed, a) = (
        "'additionalProperties':false",
        "'properties':{'a':{'type':'string'}}",
    );
    assert_widens(&[
        (
            "",
            a,
            "property a: it is constrained, and the writer allows anything there",
        ),
        ("", "'properties':{'a':{}}", ""),
        (
            &format!("{closed},{a}"),
            closed,
            "property a: it is not allowed",
        ),
        (
            "'properties':{'a':{'type':['string','null']}}",
            a,
            "property a: it does not allow the type null",
        ),
        ("", closed, "additional properties"),
        (
            "'additionalProperties':{'type':'number'}",
            "'additionalProperties':{'type':'integer'}",
            "additional properties",
        ),
        (
            &format!("{LATER},{a},'unevaluatedProperties':false"),
            &format!("{LATER},'unevaluatedProperties':false"),
            "property a",
        ),
        (
            &format!("{a},'additionalProperties':{{'const':'x'}}"),
            "'additionalProperties':{'const':'x'}",
            "property a",
        ),
        (
            &format!("{closed},'patternProperties':{{'^a':{{}}}}"),
            &format!("{closed},{a}"),
            "property a",
        ),
        ("", "'patternProperties':{'^a':false}", "properties like ^a"),
        ("", "'propertyNames':{'maxLength':3}", "propertyNames"),
    ]);
}

#[test]
fn objects_may_only_demand_fewer_properties() {
    let a = "'properties':{'a':{'type':'string'}}";
    assert_widens(&[
        (
            a,
            &format!("{a},'required':['a']"),
            "property a: it is required",
        ),
        (
            "'properties':{'a':{'default':1}}",
            "'properties':{'a':{'default':1}},'required':['a']",
            "",
        ),
        ("'maxProperties':3", "'maxProperties':2", "maxProperties"),
        ("", "'minProperties':1", "minProperties"),
        (
            "'dependencies':{'a':['b']}",
            "'dependencies':{'a':['b','c']}",
            "the dependency of a",
        ),
        (
            LATER,
            &format!("{LATER},'dependentRequired':{{'a':['b']}}"),
            "the dependency of a",
        ),
        (
            "",
            "'dependencies':{'a':{'required':['b']}}",
            "the dependency of a",
        ),
    ]);
}

#[test]
fn arrays_may_only_widen() {
    assert_widens(&[
        (
            "'items':{'type':'number'}",
            "'items':{'type':'integer'}",
            "items: it does not allow",
        ),
        ("'items':[{}]", "'items':[{},{'type':'null'}]", "item 1"),
        (
            "'items':[{},{}],'additionalItems':false",
            "'items':[{}],'additionalItems':false",
            "item 1: it is not allowed",
        ),
        (
            "'items':[{}]",
            "'items':[{}],'additionalItems':false",
            "items",
        ),
        (
            &format!("{LATER},'prefixItems':[{{}}],'items':false"),
            &format!("{LATER},'items':false"),
            "item 0",
        ),
        ("'maxItems':3", "'maxItems':2", "maxItems"),
        ("", "'minItems':1", "minItems"),
        ("'uniqueItems':false", "'uniqueItems':true", "uniqueItems"),
        ("", "'contains':{}", "contains is new"),
        (
            "'contains':{'enum':[1,2]}",
            "'contains':{'const':1}",
            "contains: its enum lacks 2",
        ),
        (LATER, &format!("{LATER},'maxContains':1"), "maxContains"),
    ]);
}

#[test]
fn combinations_may_only_widen() {
    let (null, text) = ("{'type':'null'}", "{'type':'string'}");
    assert_widens(&[
        (
            &format!("'oneOf':[{null},{text}]"),
            "'type':'string'",
            "does not allow the type null",
        ),
        (
            &format!("'oneOf':[{null},{text}]"),
            &format!("'oneOf':[{text}]"),
            "does not allow the type null",
        ),
        (
            &format!("'oneOf':[{null},{text}]"),
            "'type':['string','null']",
            "",
        ),
        (
            &format!("'anyOf':[{null},{text}]"),
            &format!("'oneOf':[{text},{null}]"),
            "several branches",
        ),
        (
            "'anyOf':[{'const':1},{'const':2},{'const':3}]",
            "'anyOf':[{'const':2},{'const':1}]",
            "lacks 3",
        ),
        (
            &format!("'allOf':[{text}]"),
            &format!("'allOf':[{text},{{'maxLength':1}}]"),
            "maxLength",
        ),
        ("'not':{'const':1}", "'not':{'enum':[1,2]}", "excludes more"),
        ("", "'not':{'const':1}", "not is new"),
        ("", &format!("'if':{text},'then':false"), "if is new"),
        (
            &format!("'if':{text},'else':{{}}"),
            &format!("'if':{text},'else':false"),
            "else",
        ),
        (
            "",
            "'$ref':'http://json-schema.org/draft-07/schema'",
            "$ref is new",
        ),
    ]);
    assert_verdict(
        &json("{'if':{'const':1},'then':false}"),
        &json("{'if':{'const':2},'then':false}"),
        "if is different",
    );
}

#[test]
fn a_ref_is_followed_also_in_a_circle_and_into_a_reference() {
    let list = |of| {
        format!(
            "'$ref':'#/definitions/n','definitions':{{'n':{{'properties':{{'next':{{'$ref':'#'}},'v':{{'type':'{of}'}}}}}}}}"
        )
    };
    let anchored = "'items':{'$ref':'#it'},'definitions':{'a':{'$id':'#it','type':'integer'}}";
    assert_widens(&[
        (&list("number"), &list("integer"), "the type number"),
        ("'items':{'type':'number'}", anchored, "the type number"),
    ]);
    for (id, name) in [
        ("", "a/b.json"),
        ("", "http://example.com/b"),
        ("\"$id\":\"http://example.com/x/y\",", "../b c.json"),
    ] {
        let with = |of: &str| {
            let text = format!(
                "{{{id}\"items\":{{\"$ref\":\"{}#/definitions/v\"}}}}",
                name.replace(' ', "%20")
            );
            schema(
                SchemaType::Json,
                &text,
                &[(
                    name,
                    &format!("{{\"definitions\":{{\"v\":{{\"type\":\"{of}\"}}}}}}"),
                )],
            )
        };
        assert_verdict(&with("number"), &with("integer"), "");
        assert_verdict(&with("integer"), &with("number"), "the type number");
        assert!(
            encoded(&with("integer"), Plain, "[1]").is_ok()
                && encoded(&with("integer"), Plain, "[1.5]").is_err()
        );
    }
}

#[test]
fn a_ref_reads_no_file_and_no_url() {
    let path = std::env::temp_dir().join(format!("seedlog-ref-{}.json", std::process::id()));
    std::fs::write(&path, "{}").expect("written");
    for url in [
        format!("file://{}", path.display()),
        path.display().to_string(),
        "http://example.invalid/a".into(),
    ] {
        assert_invalid(
            &json(&format!("{{'$ref':'{url}'}}")),
            "no reference has this name",
        );
    }
    std::fs::remove_file(path).expect("removed");
}

#[test]
fn a_schema_is_checked_and_stored_without_whitespace() {
    let (saved, clean) = (
        json("\u{feff}{\r\n 'type': 'object',\r\n 'title': 'a b' }"),
        json("{'title':'a b','type':'object'}"),
    );
    assert_eq!(parsed(&saved).text, r#"{"type":"object","title":"a b"}"#);
    assert_eq!(parsed(&saved).normal, parsed(&clean).normal);
    assert_invalid(&json("{\n'type': 'object',\n}"), "line 3");
    assert_invalid(&json("{'type':'text'}"), "/type");
}

#[test]
fn a_record_is_validated_when_it_is_written() {
    let schema = json("{'properties':{'n':{'type':'integer'}}}");
    assert_eq!(
        encoded(&schema, Plain, "{ \"n\": 12345678901234567890 }"),
        Ok(b"{\"n\":12345678901234567890}".into())
    );
    assert!(
        encoded(&schema, Plain, "{\"n\":\"1\"}")
            .is_err_and(|it| it.contains("at '/n': want integer"))
    );
    assert_eq!(
        decoded(&schema, Plain, b"{\"n\":\n\"1\"}"),
        Ok("{\"n\":\"1\"}".into())
    );
    assert!(decoded(&schema, Plain, b"{").is_err());
    let lookaround = json("{'pattern':'^(?!a)'}");
    parsed(&lookaround);
    assert!(encoded(&lookaround, Plain, "\"b\"").is_err_and(|it| it.contains("lookaround")));
}

#[test]
fn a_price_is_a_multiple_of_a_cent() {
    let prices = json("{'items':{'anyOf':[{'type':'null'},{'multipleOf':0.01,'maximum':20}]}}");
    for (record, fits) in [
        ("[19.99,-0.07]", true),
        ("[0.07,19.995]", false),
        ("[20.07]", false),
    ] {
        assert_eq!(encoded(&prices, Plain, record).is_ok(), fits, "{record}");
    }
}

#[test]
fn what_confluents_parser_takes_can_be_registered() {
    for text in [
        r"{'pattern':'^[\\w-\\.]+@'}",
        r"{'patternProperties':{'^\\p{L}{1,255}$':{}},'not':{'pattern':'^\\p{Alnum}+$'}}",
        "{'$schema':'http://json-schema.org/schema#','items':[{}]}",
    ] {
        parsed(&json(text));
    }
    let generic = json(
        "{'$id':'My Order','items':{'$ref':'#/definitions/List<Foo>'},'definitions':{'List<Foo>':{'type':'null'}}}",
    );
    assert_eq!(
        ["[null]", "[1]"].map(|it| encoded(&generic, Plain, it).is_ok()),
        [true, false]
    );
}
