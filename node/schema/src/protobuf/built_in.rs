//! The files that Confluent's clients import without a reference, beside those of `google/protobuf/`.

/// Returns the text of such a file.
pub fn text(path: &str) -> Option<String> {
    let (folder, name) = path.strip_suffix(".proto")?.rsplit_once('/')?;
    let body = match (folder, name) {
        ("confluent", "meta") => meta(),
        ("confluent/type", "decimal") => {
            message("Decimal", "bytes value, uint32 precision, int32 scale")
        }
        // Python, Go and JavaScript have it under this path.
        ("confluent/types", "decimal") => "import public \"confluent/type/decimal.proto\";".into(),
        ("confluent/type", "variant") => message("Variant", "bytes metadata, bytes value"),
        ("google/type", _) => google_type(name)?,
        _ => return None,
    };
    Some(format!(
        "syntax = \"proto3\"; package {}; {body}",
        folder.replace('/', ".")
    ))
}

/// Numbers the items of a list consecutively.
fn numbered(list: &str, first: usize) -> String {
    let items = list.split(", ").zip(first..);
    items
        .map(|(item, number)| format!("{item} = {number}; "))
        .collect()
}

fn message(name: &str, fields: &str) -> String {
    format!("message {name} {{ {} }}", numbered(fields, 1))
}

fn enumeration(name: &str, values: &str) -> String {
    format!("enum {name} {{ {} }}", numbered(values, 0))
}

fn import(name: &str) -> String {
    format!("import \"google/protobuf/{name}.proto\";")
}

fn meta() -> String {
    let targets = [
        ("File", "file"),
        ("Message", "message"),
        ("Field", "field"),
        ("Enum", "enum"),
        ("EnumValue", "enum_value"),
    ];
    let extend =
        |(of, name)| format!("extend google.protobuf.{of}Options {{ Meta {name}_meta = 1088; }}");
    import("descriptor")
        + &message(
            "Meta",
            "string doc, map<string,string> params, repeated string tags, repeated Rule rules",
        )
        + &message("Rule", "string name, string doc, string expr, string sql")
        + &targets.map(extend).concat()
}

fn google_type(name: &str) -> Option<String> {
    Some(match name {
        "calendar_period" => enumeration(
            "CalendarPeriod",
            "CALENDAR_PERIOD_UNSPECIFIED, DAY, WEEK, FORTNIGHT, MONTH, QUARTER, HALF, YEAR",
        ),
        "color" => {
            import("wrappers")
                + &message(
                    "Color",
                    "float red, float green, float blue, google.protobuf.FloatValue alpha",
                )
        }
        "date" => message("Date", "int32 year, int32 month, int32 day"),
        "datetime" => format!(
            "{} message DateTime {{ {} oneof time_offset {{ {} }} }} {}",
            import("duration"),
            numbered(
                "int32 year, int32 month, int32 day, int32 hours, int32 minutes, int32 seconds, int32 nanos",
                1
            ),
            numbered("google.protobuf.Duration utc_offset, TimeZone time_zone", 8),
            message("TimeZone", "string id, string version"),
        ),
        "dayofweek" => enumeration(
            "DayOfWeek",
            "DAY_OF_WEEK_UNSPECIFIED, MONDAY, TUESDAY, WEDNESDAY, THURSDAY, FRIDAY, SATURDAY, SUNDAY",
        ),
        "decimal" => message("Decimal", "string value"),
        "expr" => message(
            "Expr",
            "string expression, string title, string description, string location",
        ),
        "fraction" => message("Fraction", "int64 numerator, int64 denominator"),
        "interval" => {
            import("timestamp")
                + &message(
                    "Interval",
                    "google.protobuf.Timestamp start_time, google.protobuf.Timestamp end_time",
                )
        }
        "latlng" => message("LatLng", "double latitude, double longitude"),
        "localized_text" => message("LocalizedText", "string text, string language_code"),
        "money" => message("Money", "string currency_code, int64 units, int32 nanos"),
        "month" => enumeration(
            "Month",
            "MONTH_UNSPECIFIED, JANUARY, FEBRUARY, MARCH, APRIL, MAY, JUNE, JULY, AUGUST, SEPTEMBER, OCTOBER, \
             NOVEMBER, DECEMBER",
        ),
        "phone_number" => format!(
            "message PhoneNumber {{ {} oneof kind {{ {} }} string extension = 3; }}",
            message("ShortCode", "string region_code, string number"),
            numbered("string e164_number, ShortCode short_code", 1),
        ),
        "postal_address" => message(
            "PostalAddress",
            "int32 revision, string region_code, string language_code, string postal_code, string sorting_code, \
             string administrative_area, string locality, string sublocality, repeated string address_lines, \
             repeated string recipients, string organization",
        ),
        "quaternion" => message("Quaternion", "double x, double y, double z, double w"),
        "timeofday" => message(
            "TimeOfDay",
            "int32 hours, int32 minutes, int32 seconds, int32 nanos",
        ),
        _ => return None,
    })
}
