//! `seedlog schema export` and `import`, which keep ids and versions.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use hyper::Method;
use seedlog_base::logging::escape;
use seedlog_base::logging::writer::report_error;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::client::{Registry, Version, escaped, found};
use super::text_file::read_text;
use crate::error::CommandError;
use crate::output::{Output, print_line, progress};

const FORMAT: u32 = 1;
const FILE_BYTES_MAX: usize = 1 << 30;
const CONFLICTS_SHOWN: usize = 20;

/// The file. It is one object, so one that is cut off is not valid.
#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
struct Export {
    format: u32,
    /// As PUT takes it. The global mode is left out, because a registry is read-only for its export.
    config: Option<Value>,
    subjects: BTreeMap<String, Settings>,
    versions: Vec<Version>,
}

#[derive(Default, PartialEq, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
struct Settings {
    #[serde(skip_serializing_if = "Option::is_none")]
    config: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    mode: Option<Value>,
}

/// All versions of a subject, the soft-deleted ones too.
pub fn versions(registry: &mut Registry, subject: &str) -> Result<Vec<Version>, CommandError> {
    let path = format!("/subjects/{}/versions?deleted=", escaped(subject));
    let all = registry.list::<i32>(&format!("{path}true"))?;
    let live = found(registry.list::<i32>(&format!("{path}false")))?.unwrap_or_default();
    all.into_iter()
        .map(|it| {
            Ok(Version {
                deleted: !live.contains(&it),
                ..registry.version(subject, it, true)?
            })
        })
        .collect()
}

/// Reads the parts of a config that an import can set, and warns of the others.
fn config(registry: &mut Registry, path: &str) -> Result<Option<Value>, CommandError> {
    let Some(all) = found(registry.get::<Map<String, Value>>(path))? else {
        return Ok(None);
    };
    let mut kept = Map::new();
    for (name, value) in all.into_iter().filter(|it| !it.1.is_null()) {
        match &name[..] {
            "compatibilityLevel" => drop(kept.insert("compatibility".into(), value)),
            "normalize" => drop(kept.insert(name, value)),
            _ if value == false => {}
            _ => report_error(&format!("warning: the export leaves out {name} of {path}")),
        }
    }
    Ok(Some(kept).filter(|it| !it.is_empty()).map(Value::Object))
}

/// Some registries have no modes for subjects.
fn own_mode(registry: &mut Registry, subject: &str) -> Result<Option<Value>, CommandError> {
    match registry.get(&format!("/mode/{}", escaped(subject))) {
        Err(CommandError::Registry(error)) if error.code / 100 != 404 => Err(error.into()),
        Err(error @ CommandError::NoRegistry(_)) => Err(error),
        other => Ok(other.ok()),
    }
}

pub fn export(registry: &mut Registry) -> Result<(), CommandError> {
    let names = registry.list::<String>("/subjects?deleted=true")?;
    // Each context has ids of its own.
    let (of_contexts, names): (Vec<_>, Vec<_>) =
        names.into_iter().partition(|it| it.starts_with(":."));
    let mut export = Export {
        format: FORMAT,
        config: config(registry, "/config")?,
        subjects: BTreeMap::new(),
        versions: Vec::new(),
    };
    let bar = progress(Some(names.len() as u64));
    for name in names {
        export.versions.extend(versions(registry, &name)?);
        let settings = Settings {
            config: config(registry, &format!("/config/{}", escaped(&name)))?,
            mode: own_mode(registry, &name)?,
        };
        export
            .subjects
            .extend((settings != Settings::default()).then_some((name, settings)));
        bar.inc(1);
    }
    drop(bar);
    let text = serde_json::to_string_pretty(&export).expect("it has only text keys");
    text.lines()
        .try_for_each(|it| print_line(&escape::json(it)))?;
    match &of_contexts[..] {
        [] => Ok(()),
        [first, ..] => Err(CommandError::failed(format!(
            "the export leaves out {} subjects of other contexts, such as {first}",
            of_contexts.len()
        ))),
    }
}

/// Sorts the versions so that each follows those that it refers to.
fn in_order(mut left: Vec<Version>) -> Result<Vec<Version>, CommandError> {
    left.sort_by_key(|it| it.id);
    let mut missing = BTreeSet::from_iter(left.iter().map(|it| (it.subject.clone(), it.version)));
    let mut sorted = Vec::new();
    while !left.is_empty() {
        let before = sorted.len();
        for it in std::mem::take(&mut left) {
            if it
                .schema
                .references
                .iter()
                .any(|it| missing.contains(&(it.subject.clone(), it.version)))
            {
                left.push(it);
            } else {
                missing.remove(&(it.subject.clone(), it.version));
                sorted.push(it);
            }
        }
        if sorted.len() == before {
            return Err(CommandError::failed(format!(
                "the references of {} go in a circle",
                left[0].subject
            )));
        }
    }
    Ok(sorted)
}

/// What the registry has of a version.
enum Presence {
    Absent,
    Live,
    Deleted,
    Conflict(String),
}

fn presence(registry: &mut Registry, it: &Version) -> Result<Presence, CommandError> {
    let of_id = found(registry.get::<Version>(&format!("/schemas/ids/{}", it.id)))?;
    let is_same = of_id
        .as_ref()
        .is_some_and(|known| known.schema == it.schema);
    // A registry may store another text than it was given. A lookup also shows what it would refuse.
    if !is_same && (of_id.is_some() || it.schema.rule_set.is_some() || it.schema.metadata.is_some())
    {
        let path = format!("/subjects/{}?deleted=true", escaped(&it.subject));
        match found(registry.call::<Version>(Method::POST, &path, Some(&it.schema))) {
            Ok(known)
                if of_id.is_none() || known.as_ref().is_some_and(|known| known.id == it.id) => {}
            Err(CommandError::Registry(error)) if of_id.is_none() => {
                return Ok(Presence::Conflict(error.message));
            }
            Ok(_) | Err(CommandError::Registry(_)) => {
                return Ok(Presence::Conflict(format!(
                    "id {} names another schema",
                    it.id
                )));
            }
            Err(error) => return Err(error),
        }
    }
    Ok(
        match found(registry.version(&it.subject, it.version, true))? {
            None => Presence::Absent,
            Some(known) if known.id != it.id => {
                Presence::Conflict(format!("it has id {}, not {}", known.id, it.id))
            }
            Some(_) if found(registry.version(&it.subject, it.version, false))?.is_some() => {
                Presence::Live
            }
            Some(_) => Presence::Deleted,
        },
    )
}

/// The versions to register, and those to soft-delete afterwards.
#[derive(Default)]
struct Plan<'a> {
    added: Vec<&'a Version>,
    deleted: Vec<&'a Version>,
    /// What happens to versions that the registry has.
    notes: Vec<String>,
}

fn plan<'a>(registry: &mut Registry, versions: &'a [Version]) -> Result<Plan<'a>, CommandError> {
    let (mut plan, mut conflicts, bar) = (
        Plan::default(),
        Vec::new(),
        progress(Some(versions.len() as u64)),
    );
    for it in versions {
        match (presence(registry, it)?, it.deleted) {
            (Presence::Conflict(why), _) => {
                conflicts.push(format!("{} version {}: {why}", it.subject, it.version))
            }
            (Presence::Live, false) | (Presence::Deleted, true) => {}
            (Presence::Live, true) => {
                plan.deleted.push(it);
                plan.notes.push(format!(
                    "soft-deleted {} version {}",
                    it.subject, it.version
                ));
            }
            (Presence::Deleted, false) => {
                plan.added.push(it);
                plan.notes
                    .push(format!("restored {} version {}", it.subject, it.version));
            }
            (Presence::Absent, _) => {
                plan.added.push(it);
                plan.deleted.extend(it.deleted.then_some(it));
            }
        }
        bar.inc(1);
    }
    conflicts
        .iter()
        .take(CONFLICTS_SHOWN)
        .for_each(|it| report_error(it));
    match conflicts.len() {
        0 => Ok(plan),
        count => Err(CommandError::failed(format!(
            "the registry conflicts with {count} of these versions, so nothing was imported"
        ))),
    }
}

fn put(registry: &mut Registry, path: &str, body: Option<&Value>) -> Result<(), CommandError> {
    body.map_or(Ok(()), |it| {
        registry
            .call::<Value>(Method::PUT, path, Some(it))
            .map(drop)
    })
}

/// Leaves an equal config alone, because an earlier import may have made its subject read-only.
fn set_config(
    registry: &mut Registry,
    path: &str,
    wanted: Option<&Value>,
) -> Result<(), CommandError> {
    let before = config(registry, path)?;
    let Some(wanted) = wanted.filter(|it| Some(*it) != before.as_ref()) else {
        return Ok(());
    };
    put(registry, path, Some(wanted))?;
    before.inspect(|it| report_error(&format!("changed {path} from {it} to {wanted}")));
    Ok(())
}

/// A subject's own mode would override that of the import. `before` gets each mode that is replaced.
fn lift_modes(
    registry: &mut Registry,
    plan: &Plan,
    before: &mut BTreeMap<String, Value>,
) -> Result<(), CommandError> {
    for name in BTreeSet::from_iter(plan.added.iter().chain(&plan.deleted).map(|it| &it.subject)) {
        if let Some(mode) = own_mode(registry, name)? {
            before.insert(name.clone(), mode);
            put(
                registry,
                &format!("/mode/{}?force=true", escaped(name)),
                Some(&json!({"mode": "IMPORT"})),
            )?;
        }
    }
    Ok(())
}

fn carry_out(registry: &mut Registry, export: &Export, plan: &Plan) -> Result<(), CommandError> {
    let bar = progress(Some(plan.added.len() as u64));
    for it in &plan.added {
        let mut body = json!(it.schema);
        (body["id"], body["version"]) = (it.id.into(), it.version.into());
        let added = registry.call::<Value>(
            Method::POST,
            &format!("/subjects/{}/versions", escaped(&it.subject)),
            Some(&body),
        );
        let place = format!("that was {} version {}", it.subject, it.version);
        match added.map_err(|error| error.with_outcome(&place))? {
            added if added["id"] == it.id => bar.inc(1),
            added => {
                return Err(CommandError::failed(format!(
                    "the registry has given id {} in place of {}; {place}",
                    added["id"], it.id
                )));
            }
        }
    }
    for it in plan.deleted.iter().rev() {
        found(registry.delete(&format!(
            "/subjects/{}/versions/{}",
            escaped(&it.subject),
            it.version
        )))?;
    }
    plan.notes.iter().for_each(|it| report_error(it));
    set_config(registry, "/config", export.config.as_ref())?;
    for (name, wanted) in &export.subjects {
        set_config(
            registry,
            &format!("/config/{}", escaped(name)),
            wanted.config.as_ref(),
        )?;
    }
    Ok(())
}

pub fn import(registry: &mut Registry, file: &Path, output: Output) -> Result<(), CommandError> {
    let invalid = |why: String| {
        CommandError::failed(format!(
            "{}: this is no export of this build: {why}",
            file.display()
        ))
    };
    let mut export: Export = serde_json::from_str(&read_text(file, FILE_BYTES_MAX)?)
        .map_err(|it| invalid(it.to_string()))?;
    if export.format != FORMAT {
        return Err(invalid(format!("it has format {}", export.format)));
    } else if export
        .versions
        .iter()
        .any(|it| it.subject.is_empty() || it.version < 1)
    {
        return Err(invalid("a version lacks its subject or its number".into()));
    }
    export.versions = in_order(export.versions)?;
    let plan = plan(registry, &export.versions)?;
    // An interrupted import has left its mode behind.
    let before = Some(registry.get::<Value>("/mode")?).filter(|it| it["mode"] != "IMPORT");
    put(
        registry,
        "/mode?force=true",
        Some(&json!({"mode": "IMPORT"})),
    )?;
    let mut modes = BTreeMap::new();
    let done =
        lift_modes(registry, &plan, &mut modes).and_then(|()| carry_out(registry, &export, &plan));
    if done.is_ok() {
        modes.extend(
            export
                .subjects
                .iter()
                .filter_map(|(name, it)| Some((name.clone(), it.mode.clone()?))),
        );
    }
    let done = done.and(modes.iter().try_for_each(|(name, mode)| {
        put(
            registry,
            &format!("/mode/{}?force=true", escaped(name)),
            Some(mode),
        )
    }));
    let restored = put(
        registry,
        "/mode",
        Some(&before.unwrap_or(json!({"mode": "READWRITE"}))),
    );
    done.and(restored).map_err(|it| {
        it.with_outcome("the import is incomplete; repeat it once the cause is gone")
    })?;
    let (added, all) = (plan.added.len(), export.versions.len());
    output.print_line(
        &format!(
            "imported {added} versions; the registry had {} already",
            all - added
        ),
        json!({"imported": added, "present": all - added}),
    )
}
