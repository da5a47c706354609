//! The stage `registry` compares verdicts and records with Java's on generated schemas.

use crate::job::Style::{Native, Plain};
use crate::schema::{Schema, SchemaType};
use crate::testing::*;

/// Takes `'` for `"`.
fn avro(text: &str) -> Schema {
    schema(SchemaType::Avro, &text.replace('\'', "\""), &[])
}

fn record(fields: &str) -> Schema {
    avro(&format!(
        "{{'type':'record','name':'R','fields':[{fields}]}}"
    ))
}

fn field_of(of: &str) -> Schema {
    record(&format!("{{'name':'f','type':{of}}}"))
}

#[test]
fn a_file_as_people_save_it_is_stored_like_a_clean_one() {
    let saved =
        avro("\u{feff}/* Licence */\r\n{ 'type' : 'string' , // why\r\n 'doc': 'a // b' }\r\n");
    assert_eq!(parsed(&saved).text, r#"{"type":"string","doc":"a // b"}"#);
    assert_eq!(parsed(&avro(" 'string'\n")).text, "\"string\"");
    assert_invalid(&avro("/*\n*/ {\n'type': string}"), "line 3");
}

#[test]
fn the_normal_form_ignores_spelling_and_keeps_meaning() {
    let normal = |it: &Schema| parsed(it).normal;
    let inner = r#"{"type":"enum","name":"a.E","symbols":["X"]}"#;
    let inline = avro(
        "{'name':'R','namespace':'a','type':'record','fields':[{'name':'e','type':{'type':'enum','name':'E','symbols':['X']}},{'name':'s','type':{'type':'string'}}]}",
    );
    let text = r#"{"type":"record","name":"a.R","fields":[{"type":"E","name":"e"},{"name":"s","type":"string"}]}"#;
    assert_eq!(
        normal(&inline),
        normal(&schema(
            SchemaType::Avro,
            text,
            &[("a.E", inner), ("again", inner)]
        ))
    );
    let others = [
        "'int'",
        "'int','default':1",
        "'int','doc':''",
        "{'type':'int','logicalType':'date'}",
    ];
    assert_eq!(
        std::collections::BTreeSet::from(others.map(|it| normal(&field_of(it)))).len(),
        4
    );
}

#[test]
fn a_type_that_is_used_before_its_definition_is_stored_at_its_first_use() {
    let fixed = "{'type':'fixed','name':'a.F','size':1}";
    let forward = parsed(&avro(&format!(
        "['a.F',{{'type':'array','items':{fixed}}}]"
    )));
    assert_eq!(
        forward.text,
        r#"[{"name":"a.F","size":1,"type":"fixed"},{"items":"a.F","type":"array"}]"#
    );
    assert_eq!(parsed(&avro(&forward.text)).normal, forward.normal);
}

#[test]
fn an_invalid_schema_is_refused_with_its_cause() {
    for (of, cause) in [
        ("'Missing'", "the type Missing is defined neither"),
        (
            "['R',{'type':'record','name':'Q','fields':[{'name':'f','type':['R','Q'],'default':{}}]}],'default':{}",
            "the default {} is not of its type",
        ),
        ("'array','items':'int'", "needs an object of its own"),
        ("['int','int']", "the branch int occurs twice"),
        ("[['int']]", "holds another union"),
        ("{'type':'array'}", "\"items\" is missing"),
        (
            "{'type':'fixed','name':'F','size':-1}",
            "\"size\" takes a number",
        ),
        ("{'type':'fixed','name':'R','size':1}", "R is defined twice"),
        (
            "{'type':'enum','name':'E','symbols':['A'],'default':'B'}",
            "not among the symbols",
        ),
        (
            "'int'},{'name':'f','type':'int'",
            "the field f occurs twice",
        ),
        (
            &("{'type':'array','items':".repeat(200) + "'int'" + &"}".repeat(200)),
            "recursion limit",
        ),
    ] {
        assert_invalid(&field_of(of), cause);
    }
}

#[test]
fn only_a_new_schema_needs_valid_names_and_defaults() {
    for (schema, cause) in [
        (
            field_of("'string','default':null"),
            "the default null is not of its type",
        ),
        (field_of("'R','default':{}"), "the default {}"),
        (record("{'name':'a-b','type':'int'}"), "\"a-b\" must begin"),
    ] {
        assert_invalid(&schema, cause);
        assert!(runner().parse(&schema, false).is_ok());
    }
}

#[test]
fn a_reader_resolves_what_the_specification_allows() {
    let (one, two) = (
        "{'type':'enum','name':'E','symbols':['A']",
        "{'type':'enum','name':'E','symbols':['A','B']}",
    );
    for (reader, writer, cause) in [
        ("'long'", "'int'", ""),
        ("'int'", "'long'", "field f of R: int cannot read long"),
        ("['null','bytes']", "'string'", ""),
        ("'string'", "['null','string']", "string cannot read null"),
        ("['null','int']", "['null','R']", "no branch for R"),
        ("['null','R']", "['R','null']", ""),
        (&format!("{one}}}"), two, "lacks the symbol B"),
        (&format!("{one},'default':'A'}}"), two, ""),
        (
            "'int'},{'name':'g','type':'int'",
            "'int'",
            "field g of R: those records lack it",
        ),
        ("'int'},{'name':'g','type':'int','default':1", "'int'", ""),
        (
            "'int'},{'name':'g','type':'long','aliases':['f']",
            "'int'",
            "",
        ),
    ] {
        assert_verdict(&field_of(reader), &field_of(writer), cause);
    }
}

#[test]
fn both_styles_read_back_what_they_wrote() {
    let decimal = "'logicalType':'decimal','precision':30,'scale':2}";
    for (of, plain, native) in [
        ("'long'", "-9223372036854775808", "-9223372036854775808"),
        ("'float'", "0.1", "0.1"),
        (
            "['float','double']",
            "0.10000000001",
            "{'double':0.10000000001}",
        ),
        ("'double'", "'-Infinity'", "'-Infinity'"),
        ("['null','string']", "'\\n€'", "{'string':'\\n€'}"),
        ("['null','R']", "{'f':null}", "{'R':{'f':null}}"),
        (
            "[{'type':'map','values':'null'},{'type':'record','name':'E','fields':[]}]",
            "{'E':{}}",
            "{'E':{}}",
        ),
        ("['string','bytes']", "{'bytes':'YQ=='}", "{'bytes':'a'}"),
        ("'bytes'", "'AP8='", "'\\u0000ÿ'"),
        (&format!("{{'type':'bytes',{decimal}"), "-0.05", "'û'"),
        (
            &format!("{{'type':'fixed','name':'F','size':3,{decimal}"),
            "-1.29",
            "'ÿÿ\u{7f}'",
        ),
        (
            "{'type':'map','values':{'type':'array','items':'boolean'}}",
            "{'a':[],'b':[true,false]}",
            "{'a':[],'b':[true,false]}",
        ),
    ] {
        let schema = field_of(of);
        let [plain, native] = [plain, native].map(|it| format!("{{'f':{it}}}").replace('\'', "\""));
        let bytes = encoded(&schema, Plain, &plain).expect(&plain);
        assert_eq!(encoded(&schema, Native, &native), Ok(bytes.clone()));
        assert_eq!(
            [Plain, Native].map(|it| decoded(&schema, it, &bytes)),
            [Ok(plain), Ok(native)]
        );
    }
    let long = field_of(&format!("{{'type':'bytes',{decimal}"));
    let bytes =
        encoded(&long, Plain, r#"{"f":"1234567890123456789012345678e-1"}"#).expect("written");
    assert_eq!(
        decoded(&long, Plain, &bytes),
        Ok(r#"{"f":123456789012345678901234567.80}"#.into())
    );
}

#[test]
fn a_writer_may_leave_out_defaults_and_name_a_branch() {
    let schema = record(
        "{'name':'b','type':['bytes','null'],'default':'ÿ'},{'name':'n','type':['int','long']}",
    );
    assert_eq!(
        encoded(&schema, Plain, r#"{"n":{"long":1}}"#),
        Ok(vec![0, 2, 255, 2, 2])
    );
    assert_eq!(
        encoded(&avro("'bytes'"), Plain, "\"AP8=\""),
        Ok(vec![0, 255])
    );
    assert_eq!(
        decoded(&avro("'bytes'"), Plain, &[0, 255]),
        Ok("\"AP8=\"".into())
    );
}

#[test]
fn json_that_does_not_fit_is_refused() {
    let decimal = "{'type':'bytes','logicalType':'decimal','precision':3,'scale':1}";
    for (of, json, cause) in [
        (
            "'int'",
            "{'f':2147483648}",
            "field f: 2147483648 is not of the type int",
        ),
        ("'int'", "{'f':1.5}", "not of the type int"),
        ("'float'", "{'f':1e39}", "not of the type float"),
        ("'int'", "{}", "field f: it is missing"),
        ("'int'", "{'f':1,'g':2}", "R has no field g"),
        (
            "['null','int']",
            "{'f':'1'}",
            "\"1\" is not of the type int",
        ),
        (
            "['int','boolean']",
            "{'f':null}",
            "fits no branch of [int, boolean]",
        ),
        (decimal, "{'f':0.05}", "no decimal of precision 3"),
        (decimal, "{'f':1e2000000000}", "no decimal of precision 3"),
        ("'R','default':{}", "{}", "more than 100 levels"),
    ] {
        let schema = field_of(of);
        let why = encoded(&schema, Plain, &json.replace('\'', "\"")).expect_err(json);
        assert!(why.contains(cause), "{why}");
    }
    assert!(encoded(&field_of("['null','int']"), Native, r#"{"f":1}"#).is_err());
}

#[test]
fn a_crafted_record_is_refused_within_bounds() {
    let huge = [0xfe, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x7f];
    for (of, bytes, cause) in [
        (
            "{'type':'array','items':'null'}",
            &huge[..],
            "more than 8388608 bytes",
        ),
        ("'string'", &huge, "ends too early"),
        ("'string'", &[1], "negative"),
        ("'string'", &[2, 0xff], "not UTF-8"),
        ("'long'", &[0xff; 11], "more than ten bytes"),
        ("'R'", &[], "more than 100 levels"),
        ("['int']", &[2], "no such branch"),
        ("'int'", &[2, 2], "1 bytes follow"),
    ] {
        let why = decoded(&field_of(of), Plain, bytes).expect_err(of);
        assert!(why.contains(cause), "{why}");
    }
}
