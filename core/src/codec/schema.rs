//! The `schema!` macro, which generates a message's struct, encoder, decoder, description and docs from one definition.

/// Defines structs by their fields, in wire order. For each struct the macro generates its `Default`, its encoder and
/// decoder ([`Wire`](crate::codec::Wire)), its description ([`Type`](crate::codec::Type)), and a table of the fields in
/// its docs. That table shows `kafka("...")` beside each field that has another name in Kafka.
///
/// A field is `name: Type = default, option(..), ..;`. The default and the options may be omitted. The options are
/// methods of [`Field`](crate::codec::Field). A field that a version lacks is not written, and has its default when
/// read. The decoder skips tagged fields that the struct does not define. There are three more kinds of line:
///
/// - `unused name: ..;` is on the wire but not in the struct: it is read and dropped, and written as its default.
/// - `local name: Type;` is in the struct but not on the wire.
/// - `name: Type { field; .. }` groups several wire fields into one member of the struct.
///
/// ```
/// use seedlog_core::codec::{Form, Reader, Wire, Writer};
///
/// seedlog_core::schema! {
///     /// A member of a group.
///     pub struct Member {
///         /// Its number.
///         id: i8;
///         unused weight: i8 = 7, until(1);
///         /// -1 if unknown.
///         epoch: i8 = -1, since(1);
///         /// Where it runs.
///         rack: Option<String>, since(2), tag(0);
///     }
/// }
///
/// let member = Member { id: 3, epoch: 5, rack: Some("a".into()) };
/// let bytes = |version, form| {
///     let mut writer = Writer::new(version, form);
///     member.write(&mut writer);
///     writer.into_bytes()
/// };
/// assert_eq!(bytes(0, Form::Classic)[..], [3, 7]);
/// assert_eq!(bytes(2, Form::Flexible)[..], [3, 5, 1, 0, 2, 2, b'a']);
/// let old = Member::read(&mut Reader::new(bytes(0, Form::Classic), 0, Form::Classic));
/// assert_eq!(old, Ok(Member { id: 3, epoch: -1, rack: None }));
/// ```
#[macro_export]
macro_rules! schema {
    // The `@sort` rules consume one line at a time into two lists: struct members and wire fields. Macro hygiene makes
    // each step's `field` a distinct variable, which `@wire` binds to that field's description.
    (@sort $head:tt $members:tt [$($fields:tt)*]
        unused $name:ident: $type:ty $(= $default:expr)? $(, $option:ident($value:expr))*;
        $($rest:tt)*
    ) => {
        $crate::schema!(@sort $head $members
            [$($fields)* { field $name [] $type, [$($default)?] [$($option($value))*] }] $($rest)*);
    };
    (@sort $head:tt [$($members:tt)*] $fields:tt
        $(#[$doc:meta])* local $name:ident: $type:ty; $($rest:tt)*
    ) => {
        $crate::schema!(@sort $head [$($members)* { $(#[$doc])* $name $type, [] }] $fields $($rest)*);
    };
    (@sort $head:tt [$($members:tt)*] [$($fields:tt)*]
        $(#[$doc:meta])* $name:ident: $type:ty $(= $default:expr)? $(, $option:ident($value:expr))*;
        $($rest:tt)*
    ) => {
        $crate::schema!(@sort $head [$($members)* { $(#[$doc])* $name $type, [$($default)?] }]
            [$($fields)* { field $name [$name] $type, [$($default)?] [$($option($value))*] }] $($rest)*);
    };
    (@sort $head:tt [$($members:tt)*] $fields:tt
        $(#[$doc:meta])* $outer:ident: $whole:ty { $($lines:tt)* } $($rest:tt)*
    ) => {
        $crate::schema!(@sort $head [$($members)* { $(#[$doc])* $outer $whole, [] }] $fields
            @in $outer { $($lines)* } $($rest)*);
    };
    (@sort $head:tt $members:tt [$($fields:tt)*]
        @in $outer:ident { $name:ident: $type:ty $(, $option:ident($value:expr))*; $($lines:tt)* } $($rest:tt)*
    ) => {
        $crate::schema!(@sort $head $members
            [$($fields)* { field $name [$outer $name] $type, [] [$($option($value))*] }]
            @in $outer { $($lines)* } $($rest)*);
    };
    (@sort $head:tt $members:tt $fields:tt @in $outer:ident {} $($rest:tt)*) => {
        $crate::schema!(@sort $head $members $fields $($rest)*);
    };
    (@sort [$(#[$meta:meta])* $vis:vis struct $struct:ident]
        [$({ $(#[$doc:meta])* $name:ident $type:ty, $default:tt })*] [$($field:tt)*]
    ) => {
        $(#[$meta])*
        #[doc = ""]
        #[doc = " | field, in the order of its bytes | type | default | options |"]
        #[doc = " |---|---|---|---|"]
        $(#[doc = $crate::schema!(@row $field)])*
        #[derive(Clone, Debug, PartialEq, Eq, Hash)]
        $vis struct $struct {
            $($(#[$doc])* $vis $name: $type,)*
        }

        impl Default for $struct {
            #[inline]
            fn default() -> Self {
                Self { $($name: $crate::schema!(@default $type, $default),)* }
            }
        }

        const _: () = { $crate::schema!(@wire $struct $($field)*); };
    };
    (@wire $struct:ident $({
        $field:ident $name:ident [$($path:ident)*] $type:ty, $default:tt [$($option:ident $value:tt)*]
    })*) => {
        const SCHEMA_FIELDS: &[$crate::codec::Field; 0 $(+ $crate::schema!(@one $name))*] = &[$(
            $crate::codec::Field::new(
                stringify!($name), &[$(stringify!($path)),*], <$type as $crate::codec::Wire>::TYPE,
            )$(.$option $value)*
        ),*];
        // A constant condition keeps the compiler from generating code for tags in a struct that has none.
        const SCHEMA_HAS_TAGS: bool = {
            assert!($crate::codec::Field::tags_rise(SCHEMA_FIELDS), "tags must rise");
            let [$($field),*] = SCHEMA_FIELDS;
            false $(|| $field.is_tagged())*
        };

        impl $crate::codec::Element for $struct {}
        impl $crate::codec::Nullable for $struct {}
        impl $crate::codec::Wire for $struct {
            const TYPE: $crate::codec::Type = $crate::codec::Type::Struct(SCHEMA_FIELDS);

            fn read(reader: &mut $crate::codec::Reader) -> Result<Self, $crate::codec::Malformed> {
                let [$($field),*] = SCHEMA_FIELDS;
                let mut message = Self::default();
                $(if let Some(value) = $field.read_untagged::<$type>(reader)? {
                    $crate::schema!(@set message [$($path)*] value);
                })*
                if SCHEMA_HAS_TAGS {
                    reader.tagged(|_reader, _tag| {
                        $($crate::schema!(@if_tagged [$($option)*] {
                            if $field.tag_in(_reader.version()) == Some(_tag) {
                                let value = $field.read::<$type>(_reader)?;
                                $crate::schema!(@set message [$($path)*] value);
                            }
                        });)*
                        Ok(())
                    })?;
                } else {
                    reader.skip_tagged()?;
                }
                Ok(message)
            }

            fn write(&self, writer: &mut $crate::codec::Writer) {
                let [$($field),*] = SCHEMA_FIELDS;
                $(if $field.is_in_line(writer.version()) {
                    $field.write::<$type>(&$crate::schema!(@get self [$($path)*] $type, $default), writer);
                })*
                if SCHEMA_HAS_TAGS {
                    let tagged = &mut Vec::new();
                    $($crate::schema!(@if_tagged [$($option)*] {
                        let value: &$type = &$crate::schema!(@get self [$($path)*] $type, $default);
                        let default: $type = $crate::schema!(@default $type, $default);
                        if let Some(tag) = $field.tag_in(writer.version()).filter(|_| *value != default) {
                            tagged.push((tag, writer.apart(|writer| $field.write(value, writer))));
                        }
                    });)*
                    writer.tagged(tagged);
                } else {
                    writer.tagged(&[]);
                }
            }

            fn heap_bytes(&self) -> u64 {
                0 $(+ $crate::schema!(@heap self [$($path)*]))*
            }
        }
    };
    (@if_tagged [] $block:block) => {};
    (@if_tagged [tag $($options:ident)*] $block:block) => { $block };
    (@if_tagged [$other:ident $($options:ident)*] $block:block) => { $crate::schema!(@if_tagged [$($options)*] $block) };
    (@one $name:ident) => { 1 };
    (@row { $field:ident $name:ident $path:tt $type:ty, [$($default:expr)?] [$($option:ident $value:tt)*] }) => {
        concat!(" | `", stringify!($name), "` | `", stringify!($type), "` | ", $(stringify!($default),)? " | ",
            $("`", stringify!($option $value), "` ",)* "|")
    };
    (@default $type:ty, []) => { <$type>::default() };
    (@default $type:ty, [$default:expr]) => { $default };
    (@get $message:ident [] $type:ty, $default:tt) => { $crate::schema!(@default $type, $default) };
    (@get $message:ident [$($path:ident)+] $type:ty, $default:tt) => { $message$(.$path)+ };
    (@heap $message:ident []) => { 0 };
    (@heap $message:ident [$($path:ident)+]) => { $crate::codec::Wire::heap_bytes(&$message$(.$path)+) };
    (@set $message:ident [] $value:ident) => { let _ = (&mut $message, $value); };
    (@set $message:ident [$($path:ident)+] $value:ident) => { $message$(.$path)+ = $value; };
    ($($(#[$meta:meta])* $vis:vis struct $struct:ident { $($lines:tt)* })*) => {
        $($crate::schema!(@sort [$(#[$meta])* $vis struct $struct] [] [] $($lines)*);)*
    };
}

/// Builds a `#[non_exhaustive]` message from some of its fields, as a struct literal with `..Default::default()` would.
#[doc(hidden)]
#[macro_export]
macro_rules! message {
    ($type:path { $($field:ident $(: $value:expr)?),* $(,)? }) => {{
        let mut message = <$type>::default();
        $(message.$field = $crate::message!(@value $field $($value)?);)*
        message
    }};
    (@value $field:ident) => { $field };
    (@value $field:ident $value:expr) => { $value };
}

#[cfg(test)]
mod tests {
    use crate::codec::{Field, Form, Malformed, Reader, Type, Wire, Writer};

    crate::schema! {
        struct Inner {
            number: i16 = -1;
        }

        struct Outer {
            name: Option<String>, nullable_since(1);
            inner: Option<Inner>, since(1);
            capable: bool, implied_since(2);
            local kept: u8;
            first: i8 = 5, since(2), tag(1);
            second: Option<Inner>, since(3), tag(4);
        }
    }

    fn form(version: i16) -> Form {
        [Form::Classic, Form::Flexible][usize::from(version >= 2)]
    }

    fn written(value: &Outer, version: i16) -> Vec<u8> {
        let mut writer = Writer::new(version, form(version));
        value.write(&mut writer);
        writer.into_bytes().into()
    }

    fn read(bytes: &[u8], version: i16) -> Result<Outer, Malformed> {
        let mut reader = Reader::new(bytes.to_vec().into(), version, form(version));
        Outer::read(&mut reader).inspect(|_| assert_eq!(reader.remaining(), 0))
    }

    #[test]
    fn null_is_neither_read_nor_written_before_its_version() {
        assert_eq!(written(&Outer::default(), 0), [0, 0]);
        assert_eq!(read(&[255, 255], 0), Err(Malformed("a string is null")));
        assert_eq!(written(&Outer::default(), 1), [255; 3]);
        assert_eq!(read(&[255; 3], 1), Ok(Outer::default()));
    }

    #[test]
    fn tags_are_written_unless_they_have_their_default_or_the_version_lacks_them() {
        let full = Outer {
            inner: Some(Inner { number: 2 }),
            capable: true,
            first: 0,
            second: Some(Inner { number: 3 }),
            ..Outer::default()
        };
        let bytes = [0, 1, 0, 2, 0, 2, 1, 1, 0, 4, 3, 0, 3, 0];
        assert_eq!(written(&full, 3), bytes);
        assert_eq!(written(&full, 2), [0, 1, 0, 2, 0, 1, 1, 1, 0]);
        assert_eq!(written(&Outer::default(), 3), [0, 255, 0]);
        assert_eq!(read(&bytes, 3), Ok(full));
        assert_eq!(read(&bytes, 2).map(|it| it.second), Ok(None));
    }

    #[test]
    fn a_tagged_field_ends_where_its_length_says() {
        let longer = [0, 255, 2, 1, 3, 7, 8, 8, 99, 1, 8];
        assert_eq!(read(&longer, 2).map(|it| it.first), Ok(7));
        assert!(read(&[0, 255, 1, 1, 0, 7], 2).is_err());
    }

    #[test]
    fn the_smallest_size_is_that_of_an_empty_message() {
        for version in 0..4 {
            let size = written(&Outer::default(), version).len();
            assert_eq!(Outer::TYPE.smallest(version, form(version)), size);
        }
    }

    #[test]
    fn tags_that_do_not_rise_are_seen() {
        let tagged = |tag| Field::new("a", &[], Type::Bool).tag(tag);
        assert!(Field::tags_rise(&[0, 2].map(tagged)));
        assert!(!Field::tags_rise(&[2, 2].map(tagged)));
    }
}
