//! The stage `registry` compares descriptors and records with `protoc`'s on generated schemas.

use crate::job::Style::{Native, Plain};
use crate::schema::{Schema, SchemaType};
use crate::testing::*;

fn proto(text: &str) -> Schema {
    schema(SchemaType::Protobuf, text, &[])
}

fn proto3(body: &str) -> Schema {
    proto(&format!("syntax = 'proto3'; {body}"))
}

const RICH: &str = r#"syntax = "proto2";
package shop;
import "confluent/meta.proto";
import public "google/protobuf/descriptor.proto";
option java_package = "a\"b\n\001é";

extend .google.protobuf.FieldOptions {
  repeated double weights = 50000;
}

message Order {
  option deprecated = true;
  reserved 20, 30 to 39;
  reserved "old";
  required int32 id = 2 [default = -1, json_name = "ID", (shop.weights) = -2.0, (shop.weights) = 1e-7];
  message First {
  }
  map<string, .shop.Order.First> by_name = 1 [(confluent.field_meta) = { doc: "d" params: { key: "k" value: "v" } }];
  oneof choice {
    bytes raw = 3 [default = "\377"];
    group Part = 4 {
      optional .shop.Kind kind = 1 [default = B];
    }
  }
  extensions 100 to max;
  message Last {
  }
}

enum Kind {
  option allow_alias = true;
  reserved -5 to -3;
  B = 1;
  A = 1 [deprecated = true];
  Z = 0;
}

service Shop {
  rpc Buy(stream .shop.Order) returns (.shop.Order) {
    option deprecated = true;
  }
}
"#;

#[test]
fn text_and_descriptor_are_stored_as_the_same_text() {
    let descriptor = proto(&runner().serialize(&proto(RICH)).expect("valid"));
    let saved = format!(
        "\u{feff}// A comment\r\n{}",
        RICH.replace(";\n", "; /* why */\r\n").replace(".shop.", "")
    );
    for schema in [proto(RICH), descriptor, proto(&saved)] {
        assert_eq!(parsed(&schema).text, RICH);
    }
}

#[test]
fn the_normal_form_ignores_how_a_client_spells_maps_and_orders_fields() {
    let normal = |body| parsed(&proto3(body)).normal;
    let usual = normal(
        "message M { oneof o { int32 a = 1; } map<string, int32> m = 2; optional bool b = 3; }",
    );
    let of_java =
        "message M { repeated .M.MEntry m = 2; optional bool b = 3; oneof o { int32 a = 1; }
                   message MEntry { option map_entry = true; string key = 1; int32 value = 2; } }";
    assert_eq!(normal(of_java), usual);
    assert_ne!(
        normal("message A {} message B {}"),
        normal("message B {} message A {}")
    );
}

#[test]
fn an_import_names_a_reference_or_a_built_in_file_and_nothing_on_disk() {
    let text = "syntax = 'proto3'; import 'a/b.proto'; import 'google/type/money.proto'; message M { B b = 1; google.type.Money m = 2; }";
    let schema = schema(
        SchemaType::Protobuf,
        text,
        &[("a/b.proto", "syntax = 'proto3'; message B { int64 n = 1; }")],
    );
    let json = r#"{"b":{"n":5},"m":{"currency_code":"EUR","units":0,"nanos":0}}"#;
    let record = encoded(&schema, Plain, json).expect("valid");
    assert_eq!(decoded(&schema, Plain, &record), Ok(json.into()));
    assert_eq!(
        decoded(&schema, Native, &record),
        Ok(r#"{"b":{"n":"5"},"m":{"currencyCode":"EUR"}}"#.into())
    );
    assert_invalid(
        &proto3("\nimport 'Cargo.toml';"),
        "line 2:1: import 'Cargo.toml' not found",
    );
    assert_invalid(&proto3("\n\nmessage M { Other a = 1; }"), "line 3:13");
    assert_invalid(&proto3("\nmessage M { int32 a = 1 }"), "line 2:25");
    assert_invalid(&proto("AAAA"), "line 1:1");
}

#[test]
fn a_record_names_its_message_by_position() {
    let schema = proto3(
        "package p; message A {} message B { map<bool, bool> m = 1; message C { int32 n = 1; } }",
    );
    let encode = |name| {
        runner()
            .encode(&schema, Plain, Some(name), &[b"{}"])
            .expect("valid")
            .remove(0)
    };
    assert_eq!(
        ["A", "p.B", "B.C"].map(encode),
        [Ok(vec![0]), Ok(vec![2, 2]), Ok(vec![4, 2, 2])]
    );
    assert_eq!(encode("C"), Err("the schema has no message C".into()));
    assert_eq!(
        decoded(&schema, Plain, &[4, 2, 2, 8, 7]),
        Ok(r#"{"@type":"p.B.C","n":7}"#.into())
    );
    assert_eq!(
        encoded(&schema, Plain, r#"{"n":7,"@type":"p.B.C"}"#),
        Ok(vec![4, 2, 2, 8, 7])
    );
    for record in [
        &[][..],
        &[2, 4],
        &[1],
        &[0xfe, 0xff, 0xff, 0x7f, 0, 0],
        &[0, 10, 0xff, 0x7f],
    ] {
        assert!(decoded(&schema, Plain, record).is_err(), "{record:?}");
    }
}

#[test]
fn json_that_does_not_fit_is_refused() {
    let schema = proto("message M { required int32 n = 1; repeated M more = 2; }");
    for (json, cause) in [
        (r#"{"n":1,"x":1}"#, "'x'"),
        (r#"{"n":1,"more":[{}]}"#, "M.n is missing"),
        (r#"{"n":1} 2"#, "trailing"),
    ] {
        let why = encoded(&schema, Plain, json).expect_err(json);
        assert!(why.contains(cause), "{why}");
    }
}

/// Each case has the fields of a reader and of a writer. `?` stands for `optional`.
fn assert_verdicts(cases: &[(&str, &str, &str)]) {
    let of = |fields: &str| {
        proto(&format!(
            "enum E {{ A = 0; }} message N {{}} message O {{}} message M {{ {} }}",
            fields.replace('?', "optional ")
        ))
    };
    for (reader, writer, cause) in cases {
        assert_verdict(&of(reader), &of(writer), cause);
    }
}

#[test]
fn each_rule_for_a_fields_type_has_two_sides() {
    assert_verdicts(&[
        ("?int32 b = 2;", "?string a = 1;", ""),
        ("?E b = 1;", "?uint64 a = 1;", ""),
        (
            "?sint32 a = 1;",
            "?int32 a = 1;",
            "field M.a = 1: sint32 cannot read int32",
        ),
        ("?bytes a = 1;", "?string a = 1;", ""),
        ("?N a = 1;", "?bytes a = 1;", ".N cannot read bytes"),
        ("?sfixed32 a = 1;", "?fixed32 a = 1;", ""),
        (
            "?float a = 1;",
            "?fixed32 a = 1;",
            "float cannot read fixed32",
        ),
        (
            "?double a = 1;",
            "?float a = 1;",
            "double cannot read float",
        ),
        ("?N b = 1;", "?N a = 1;", ""),
        ("?O a = 1;", "?N a = 1;", ".O cannot read .N"),
        ("map<int64, bytes> b = 1;", "map<int32, string> a = 1;", ""),
        (
            "map<int32, N> a = 1;",
            "map<int32, O> a = 1;",
            ".N cannot read .O",
        ),
        (
            "repeated string a = 1; repeated N n = 2;",
            "?string a = 1; ?N n = 2;",
            "",
        ),
        (
            "repeated int32 a = 1;",
            "?int32 a = 1;",
            "a numeric field cannot change",
        ),
    ]);
}

#[test]
fn each_rule_for_what_is_added_or_removed_has_two_sides() {
    assert_verdicts(&[
        ("required int32 b = 1;", "required int32 a = 1;", ""),
        ("required int32 a = 1;", "", "may not be written"),
        ("", "required int32 a = 1;", "the reader lacks it"),
        ("message C {}", "", ""),
        ("", "message C {}", "it lacks the message M.C"),
        ("", "enum F { X = 0; }", ""),
        (
            "oneof o { bool a = 1; bool b = 2; }",
            "oneof p { bool a = 1; }",
            "",
        ),
        (
            "oneof o { bool a = 1; }",
            "oneof o { bool a = 1; bool b = 2; }",
            "lacks this field of a oneof",
        ),
        ("", "oneof o { bool a = 1; bool b = 2; }", ""),
        ("oneof o { bool a = 1; bool c = 3; }", "?bool a = 1;", ""),
        (
            "oneof o { bool a = 1; bool b = 2; }",
            "?bool a = 1; ?bool b = 2;",
            "written together",
        ),
        (
            "oneof o { bool a = 1; bool b = 2; }",
            "oneof o { bool a = 1; } ?bool b = 2;",
            "written together",
        ),
        (
            "?bool a = 1; ?bool b = 2;",
            "oneof o { bool a = 1; bool b = 2; }",
            "",
        ),
    ]);
    assert_verdict(
        &proto3("package a;"),
        &proto3("package b;"),
        "its package is \"a\", not \"b\"",
    );
    assert_verdict(
        &proto3("message B {} message A { optional int32 n = 1; }"),
        &proto3("message A { int32 n = 1; } message B {}"),
        "",
    );
}

#[test]
fn a_change_within_a_reference_counts() {
    let with = |field: &str| {
        let imported = format!("message B {{ optional {field} n = 1; optional B next = 2; }}");
        schema(
            SchemaType::Protobuf,
            "import 'b'; message M { optional B b = 1; }",
            &[("b", &imported)],
        )
    };
    assert_verdict(&with("int64"), &with("int32"), "");
    assert_verdict(&with("string"), &with("int32"), "field B.n = 1");
    assert_ne!(parsed(&with("int64")).normal, parsed(&with("int32")).normal);
}

#[test]
fn confluents_clients_need_no_reference_and_no_import_for_its_own_files() {
    let of_connect = "message M { int32 a = 1 [(confluent.field_meta) = { params: [{ key: 'connect.type', value: 'int16' }] }]; }";
    let imported = format!("import 'confluent/meta.proto'; {of_connect}");
    assert_eq!(
        parsed(&proto3(of_connect)).normal,
        parsed(&proto3(&imported)).normal
    );
    parsed(&proto3(
        "import 'confluent/types/decimal.proto'; message M { confluent.type.Decimal a = 1; }",
    ));
}

#[test]
fn the_entry_of_a_map_stays_spelled_out_only_if_a_message_follows_it() {
    let entry = "repeated AEntry a = 1; message AEntry { option map_entry = true; string key = 1; bool value = 2; }";
    for (body, is_kept) in [
        (format!("{entry} message N {{}}"), true),
        (format!("message N {{}} {entry}"), false),
    ] {
        let stored = parsed(&proto3(&format!("// A comment\rmessage M {{ {body} }}"))).text;
        assert_eq!(
            (stored.contains("map_entry"), stored.contains("map<")),
            (is_kept, !is_kept),
            "{stored}"
        );
    }
}
