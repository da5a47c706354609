//! Parses the paths of segment files.

/// Returns the base offset in the name of a segment or its index file, also after the file was set aside.
pub fn base_of(path: &str) -> Option<i64> {
    let name = path.rsplit('/').next()?;
    name.split('.').next()?.parse().ok()
}

/// Returns the directory that contains this file.
pub fn dir_of(path: &str) -> &str {
    path.rsplit_once('/').map_or("", |(dir, _)| dir)
}
