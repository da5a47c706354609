//! `seedlog schema`: works with any registry that has Confluent's API.

mod client;
mod migration;
pub mod records;
mod text_file;

use std::path::PathBuf;

use clap::{Args, Subcommand};
use hyper::Method;
use seedlog_base::logging::writer::report_error;
use seedlog_schema::schema::{Reference, SchemaType};
use seedlog_schema::state::{Level, Mode};
use serde_json::{Value, json};

pub use client::{RegistryFlags, urls, with_login};

use crate::confirmation::confirm;
use crate::error::CommandError;
use crate::output::{Output, OutputFlags, print_json, print_line, print_rows};
use crate::target::Target;
use client::{Registry, SchemaBody, Version, escaped, found};
use text_file::read_text;

const SCHEMA_BYTES_MAX: usize = 8 << 20;

#[derive(Args, Debug)]
pub struct Schema {
    #[command(subcommand)]
    command: Command,
    #[command(flatten)]
    registry: RegistryFlags,
    #[command(flatten)]
    target: Target,
    #[command(flatten)]
    printing: OutputFlags,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// List the subjects, or the versions of one.
    #[command(visible_alias = "list")]
    Ls {
        /// The subject whose versions are listed.
        subject: Option<String>,
        /// Also list what is soft-deleted.
        #[arg(long)]
        deleted: bool,
    },
    /// Print a schema.
    Get {
        /// The subject, such as orders-value.
        #[arg(required_unless_present = "id")]
        subject: Option<String>,
        /// The version. The default is the latest.
        #[arg(long, value_parser = version_name)]
        version: Option<String>,
        /// The id that a record names, in place of a subject.
        #[arg(long, conflicts_with_all = ["subject", "version"])]
        id: Option<i32>,
    },
    /// Register a schema, and print its version and id. A schema that the subject has keeps them.
    Add(Proposal),
    /// Test whether a schema is compatible with its subject, and register nothing. Exits with 1 if it is not.
    Check(Proposal),
    /// Soft-delete a subject or one version. Records that name its id stay readable.
    #[command(visible_alias = "delete")]
    Rm(Removal),
    /// Print or change the compatibility level and the mode, of a subject or of the registry.
    Config(Settings),
    /// Write all versions with their ids, the soft-deleted ones too, and all configs to standard output.
    Export,
    /// Add the versions of an export with their ids. It changes nothing if there is a conflict, and can be repeated.
    Import {
        /// The export, or - for standard input.
        file: PathBuf,
    },
}

#[derive(Args, Debug)]
struct Proposal {
    /// The subject, such as orders-value.
    subject: String,
    /// The schema, or - for standard input.
    file: PathBuf,
    /// avro, protobuf or json. The default follows the file's name: .avsc, .proto or .json.
    #[arg(long = "type", value_name = "TYPE")]
    schema_type: Option<SchemaType>,
    /// Let the schema use another under this name: a type's, an import's or a $ref's. The default version is the latest.
    /// May be repeated.
    #[arg(long = "reference", value_name = "NAME=SUBJECT[:VERSION]", value_parser = reference)]
    references: Vec<Reference>,
}

#[derive(Args, Debug)]
struct Removal {
    /// The subject.
    subject: String,
    /// Delete only this version.
    #[arg(long, value_parser = clap::value_parser!(i32).range(1..))]
    version: Option<i32>,
    /// Also forget the schemas, so that their records can no longer be decoded. Their ids stay taken.
    #[arg(long)]
    permanent: bool,
    /// Do not ask.
    #[arg(long)]
    yes: bool,
}

#[derive(Args, Debug)]
struct Settings {
    /// The subject. Without one, the command is about the registry.
    subject: Option<String>,
    /// none, or backward, forward or full, each also with _transitive.
    #[arg(long, value_name = "LEVEL")]
    compatibility: Option<Level>,
    /// readwrite, readonly or import.
    #[arg(long)]
    mode: Option<Mode>,
    /// Make the subject follow the registry again.
    #[arg(long, requires = "subject", conflicts_with_all = ["compatibility", "mode"])]
    reset: bool,
}

fn version_name(text: &str) -> Result<String, &'static str> {
    let is_valid = text == "latest" || text.parse::<i32>().is_ok_and(|it| it > 0);
    is_valid
        .then(|| text.into())
        .ok_or("expected a number from 1 on, or latest")
}

/// A mistyped subject would otherwise pass for a new one.
fn warn_if_new(registry: &mut Registry, subject: &str) -> Result<(), CommandError> {
    if found(registry.version(subject, "latest", false))?.is_none() {
        report_error(&format!(
            "warning: the subject {subject} has no version yet"
        ));
    }
    Ok(())
}

fn reference(text: &str) -> Result<Reference, &'static str> {
    let (name, rest) = text
        .split_once('=')
        .ok_or("expected NAME=SUBJECT or NAME=SUBJECT:VERSION")?;
    let numbered = rest
        .rsplit_once(':')
        .and_then(|(subject, version)| Some((subject, version.parse().ok()?)));
    let (subject, version) = numbered.unwrap_or((rest, -1));
    Ok(Reference {
        name: name.into(),
        subject: subject.into(),
        version,
    })
}

impl Proposal {
    fn body(&self, registry: &mut Registry) -> Result<SchemaBody, CommandError> {
        let by_name = match self
            .file
            .extension()
            .unwrap_or_default()
            .to_ascii_lowercase()
            .to_str()
        {
            Some("avsc") => Some(SchemaType::Avro),
            Some("proto") => Some(SchemaType::Protobuf),
            Some("json") => Some(SchemaType::Json),
            _ => None,
        };
        let schema_type = self.schema_type.or(by_name).ok_or(CommandError::Flags(
            "give the schema's type with --type avro, protobuf or json",
        ))?;
        let (schema, mut references) = (
            read_text(&self.file, SCHEMA_BYTES_MAX)?,
            self.references.clone(),
        );
        let is_avro = |it: Value| it["type"] == "record" && it["fields"].is_array();
        if self.schema_type.is_none()
            && schema_type == SchemaType::Json
            && serde_json::from_str(&schema).is_ok_and(is_avro)
        {
            return Err(CommandError::Flags(
                "a .json file counts as a JSON Schema; for this one give --type avro",
            ));
        }
        for it in references.iter_mut().filter(|it| it.version == -1) {
            it.version = registry.version(&it.subject, "latest", false)?.version;
        }
        Ok(SchemaBody {
            schema_type,
            references,
            schema,
            ..SchemaBody::default()
        })
    }

    fn add(&self, registry: &mut Registry, output: Output) -> Result<(), CommandError> {
        let (body, path) = (
            self.body(registry)?,
            format!("/subjects/{}", escaped(&self.subject)),
        );
        let mut added: Value =
            registry.call(Method::POST, &format!("{path}/versions"), Some(&body))?;
        // Older registries answer only with the id.
        if added["version"].is_null() {
            added = registry.call(Method::POST, &path, Some(&body))?;
        }
        let (subject, version, id) = (&self.subject, &added["version"], &added["id"]);
        output.print_line(
            &format!("{subject} version {version} has id {id}"),
            json!({"subject": subject, "version": version, "id": id}),
        )
    }

    fn check(&self, registry: &mut Registry, output: Output) -> Result<(), CommandError> {
        let (body, subject) = (self.body(registry)?, &self.subject);
        let path = format!(
            "/compatibility/subjects/{}/versions?verbose=true",
            escaped(subject)
        );
        let verdict: Value = registry.call(Method::POST, &path, Some(&body))?;
        if verdict["is_compatible"] == true {
            warn_if_new(registry, subject)?;
            return output.print_line(&format!("the schema is compatible with {subject}"), verdict);
        }
        match output {
            Output::Json => print_json(&verdict)?,
            _ => verdict["messages"]
                .as_array()
                .into_iter()
                .flatten()
                .try_for_each(|it| {
                    output.print_line(it.as_str().unwrap_or_default(), Value::Null)
                })?,
        }
        Err(CommandError::failed(format!(
            "the schema is not compatible with {subject}"
        )))
    }
}

fn list(
    registry: &mut Registry,
    subject: Option<&str>,
    has_deleted: bool,
    output: Output,
) -> Result<(), CommandError> {
    let Some(subject) = subject else {
        let names = registry.list::<String>(&format!("/subjects?deleted={has_deleted}"))?;
        return match output {
            Output::Json => print_json(&json!(names)),
            _ if has_deleted => {
                let live = registry.list::<String>("/subjects?deleted=false")?;
                let state = |it: &String| if live.contains(it) { "-" } else { "deleted" };
                print_rows(
                    output,
                    ["SUBJECT", "STATE"],
                    names.iter().map(|it| [it.clone(), state(it).into()]),
                )
            }
            _ => print_rows(output, ["SUBJECT"], names.into_iter().map(|it| [it])),
        };
    };
    let mut all = migration::versions(registry, subject)?;
    all.retain(|it| has_deleted || !it.deleted);
    if all.is_empty() {
        return Err(CommandError::failed(format!(
            "{subject} is soft-deleted; --deleted lists its versions"
        )));
    }
    let row = |it: &Version| {
        let state = if it.deleted { "deleted" } else { "-" };
        [
            it.version.to_string(),
            it.id.to_string(),
            it.schema.schema_type.name().into(),
            state.into(),
        ]
    };
    match output {
        Output::Json => print_json(&json!(all)),
        _ => print_rows(
            output,
            ["VERSION", "ID", "TYPE", "STATE"],
            all.iter().map(row),
        ),
    }
}

impl Removal {
    fn run(&self, registry: &mut Registry, output: Output) -> Result<(), CommandError> {
        let (subject, version) = (&self.subject, self.version);
        let path = format!(
            "/subjects/{}{}",
            escaped(subject),
            version.map_or(String::new(), |it| format!("/versions/{it}"))
        );
        let what = version.map_or(subject.clone(), |it| format!("{subject} version {it}"));
        let (verb, versions) = if self.permanent {
            if !self.yes {
                confirm(
                    &format!(
                        "Records of {what} may become unreadable. Type yes to delete it for good: "
                    ),
                    "yes",
                )?;
            }
            found(registry.delete(&path))?;
            (
                "permanently deleted",
                registry.delete(&format!("{path}?permanent=true"))?,
            )
        } else {
            ("soft-deleted", registry.delete(&path)?)
        };
        let versions = if versions.is_array() {
            versions
        } else {
            json!([versions])
        };
        output.print_line(
            &format!("{verb} {what}"),
            json!({"subject": subject, "versions": versions, "permanent": self.permanent}),
        )
    }
}

impl Settings {
    fn run(&self, registry: &mut Registry, output: Output) -> Result<(), CommandError> {
        let subject = self
            .subject
            .as_ref()
            .map_or(String::new(), |it| format!("/{}", escaped(it)));
        let [config, mode] = ["config", "mode"].map(|it| format!("/{it}{subject}"));
        self.subject
            .iter()
            .try_for_each(|it| warn_if_new(registry, it))?;
        // A read-only subject takes no config.
        let mut changes = [
            (&mode, self.mode.map(|it| json!({"mode": it}))),
            (
                &config,
                self.compatibility.map(|it| json!({"compatibility": it})),
            ),
        ];
        if self.mode == Some(Mode::ReadOnly) {
            changes.reverse();
        }
        for (path, body) in changes {
            if body.is_some() {
                registry.call::<Value>(
                    Method::PUT,
                    &format!("{path}?force=true"),
                    body.as_ref(),
                )?;
            } else if self.reset && found(registry.get::<Value>(path))?.is_some() {
                registry.delete(path)?;
            }
        }
        let level =
            registry.get::<Value>(&format!("{config}?defaultToGlobal=true"))?["compatibilityLevel"]
                .take();
        let mode = registry.get::<Value>(&format!("{mode}?defaultToGlobal=true"))?["mode"].take();
        let text = format!(
            "compatibility={} mode={}",
            level.as_str().unwrap_or("-"),
            mode.as_str().unwrap_or("-")
        );
        output.print_line(&text, json!({"compatibility": level, "mode": mode}))
    }
}

/// Runs a `schema` subcommand.
pub fn run(options: &Schema) -> Result<(), CommandError> {
    let (registry, output) = (
        &mut options.registry.client(&options.target)?,
        options.printing.output(),
    );
    match &options.command {
        Command::Ls { subject, deleted } => list(registry, subject.as_deref(), *deleted, output),
        Command::Get {
            subject,
            version,
            id,
        } => {
            let found = match (subject, *id) {
                (Some(subject), _) => {
                    registry.version(subject, version.as_deref().unwrap_or("latest"), false)?
                }
                (None, id) => Version {
                    id: id.unwrap_or_default(),
                    ..registry.get(&format!("/schemas/ids/{}", id.unwrap_or_default()))?
                },
            };
            match output {
                Output::Json => print_json(&json!(found)),
                _ => print_line(found.schema.schema.trim_end()),
            }
        }
        Command::Add(it) => it.add(registry, output),
        Command::Check(it) => it.check(registry, output),
        Command::Rm(it) => it.run(registry, output),
        Command::Config(it) => it.run(registry, output),
        Command::Export => migration::export(registry),
        Command::Import { file } => migration::import(registry, file, output),
    }
}
