//! What a path says of the file.

/// The offset that a segment's file, its rows, or either of them set aside, is named by.
pub fn base_of(path: &str) -> Option<i64> {
    let name = path.rsplit('/').next()?;
    name.split('.').next()?.parse().ok()
}

/// The folder that this file is in.
pub fn dir_of(path: &str) -> &str {
    path.rsplit_once('/').map_or("", |(dir, _)| dir)
}
