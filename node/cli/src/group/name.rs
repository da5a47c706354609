//! Resolves a group name that the user has typed, which may be in the escaped form that `group ls` prints.

use seedlog_base::logging::escape;
use seedlog_client::error::ClientError;
use seedlog_client::groups::describe_one;
use seedlog_client::routing::Client;

/// Finds the coordinator of the group that the user means, and returns the group's id.
///
/// `typed` may be a name as `group ls` prints it. A group whose id is exactly `typed` comes first.
pub fn find_group(client: &mut Client, typed: &str) -> Result<String, ClientError> {
    if let Some(unescaped) = escape::unescaped_name(typed).filter(|it| it != typed) {
        for id in [typed, &unescaped] {
            client.find_coordinator(id)?;
            if describe_one(client, id, false)?.is_some() {
                return Ok(id.into());
            }
        }
    }
    client.find_coordinator(typed).map(|()| typed.into())
}
