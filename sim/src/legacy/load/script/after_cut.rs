//! What the scripts are owed by a broker that starts on a copy of the disk, after a power cut at this moment.

use seedlog_core::api::{Request, Response};
use seedlog_core::error_code::ErrorCode;

use super::commits::{all_feeds, judge_fetched, query};
use super::reader::Reader;
use super::scene::{GROUPS, KEYED, Scene};
use crate::legacy::check::groups::Broken;
use crate::legacy::load::ops::fetch_request;

/// Reads the compacted topic and every committed offset there, by `ask`.
///
/// # Errors
/// The first rule that an answer breaks.
pub fn read_after_cut(
    scene: &mut Scene,
    ask: &mut dyn FnMut(Request) -> Option<Response>,
) -> Result<(), Broken> {
    let mut reader = Reader::default();
    let mut goes_on = scene.history.keyed.is_ready;
    while goes_on {
        let from = reader.offset();
        let told = match ask(Request::Fetch(fetch_request((KEYED, 0), from, 0))) {
            Some(Response::Fetch(mut told)) => told.topics.remove(0).partitions.remove(0),
            other => return Err(("answer-shape", format!("{other:?}"))),
        };
        let is_damaged = scene.at.troubles.is_damaged((KEYED, 0), -1);
        if told.error == ErrorCode::KafkaStorageError && is_damaged {
            break;
        }
        reader.take(&told, (scene.history.keyed.acked, true), scene)?;
        goes_on = reader.offset() < told.high_watermark;
        if goes_on && reader.offset() == from {
            return Err(("compacted-lost", format!("nothing at {from}: {told:?}")));
        }
    }
    for group in 0..=GROUPS {
        // What is found here has not been told to a client: the model learns nothing from it.
        let Some(mut model) = scene.history.groups.all.get(&group).cloned() else {
            continue;
        };
        let Some(Response::OffsetFetch(told)) = ask(query(group, &all_feeds(), false)) else {
            return Err(("answer-shape", format!("group {group} tells no offsets")));
        };
        match told.groups[0].error {
            ErrorCode::None => {
                judge_fetched(&mut model, &told.groups[0], scene.interval())?;
                scene.history.mark("offsets-after-cut");
            }
            _ if scene.is_damaged(group) || !model.has_offsets() => {}
            error => return Err(("G2", format!("group {group}: {}", error.name()))),
        }
    }
    Ok(())
}
