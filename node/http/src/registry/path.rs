//! The paths of the registry's API. `/associations` must stay unknown: serializers ask it, and go on after a 404.

/// A text is a subject, a version, an id or a GUID as the client has sent it. `None` is the whole registry.
#[derive(Clone, Copy)]
pub enum RegistryPath<'a> {
    Subjects,
    Subject(&'a str),
    Versions(&'a str),
    Version(&'a str, &'a str, Part),
    Schemas,
    Types,
    Id(&'a str, Part),
    Guid(&'a str, Part),
    Compatibility(&'a str, Option<&'a str>),
    Config(Option<&'a str>),
    Mode(Option<&'a str>),
    Contexts,
    ServerId,
}

/// What a path asks for about a schema.
#[derive(Clone, Copy, PartialEq)]
pub enum Part {
    Whole,
    Text,
    Referrers,
    Subjects,
    Versions,
    Ids,
}

impl<'a> RegistryPath<'a> {
    pub fn parse(path: &[&'a str]) -> Option<RegistryPath<'a>> {
        use RegistryPath::*;
        Some(match *path {
            ["subjects"] => Subjects,
            ["subjects", subject] => Subject(subject),
            ["subjects", subject, "versions"] => Versions(subject),
            ["subjects", subject, "versions", version] => Version(subject, version, Part::Whole),
            ["subjects", subject, "versions", version, "schema"] => {
                Version(subject, version, Part::Text)
            }
            ["subjects", subject, "versions", version, "referencedby"] => {
                Version(subject, version, Part::Referrers)
            }
            ["schemas"] => Schemas,
            ["schemas", "types"] => Types,
            ["schemas", "ids", id] => Id(id, Part::Whole),
            ["schemas", "ids", id, "schema"] => Id(id, Part::Text),
            ["schemas", "ids", id, "subjects"] => Id(id, Part::Subjects),
            ["schemas", "ids", id, "versions"] => Id(id, Part::Versions),
            ["schemas", "guids", guid] => Guid(guid, Part::Whole),
            ["schemas", "guids", guid, "ids"] => Guid(guid, Part::Ids),
            ["compatibility", "subjects", subject, "versions"] => Compatibility(subject, None),
            ["compatibility", "subjects", subject, "versions", version] => {
                Compatibility(subject, Some(version))
            }
            ["config"] | ["config", ":.:"] => Config(None),
            ["config", subject] => Config(Some(subject)),
            ["mode"] | ["mode", ":.:"] => Mode(None),
            ["mode", subject] => Mode(Some(subject)),
            ["contexts"] => Contexts,
            ["v1", "metadata", "id"] => ServerId,
            _ => return None,
        })
    }

    pub fn methods(self) -> &'static [&'static str] {
        use RegistryPath::*;
        match self {
            Subject(_) => &["POST", "DELETE"],
            Versions(_) => &["GET", "HEAD", "POST"],
            Version(.., Part::Whole) => &["GET", "HEAD", "DELETE"],
            Compatibility(..) => &["POST"],
            Config(_) | Mode(_) => &["GET", "HEAD", "PUT", "DELETE"],
            _ => &["GET", "HEAD"],
        }
    }
}
