//! The names of the engine's files. Files with other names do not belong to it.

/// The manifest, which lists the tables of the database.
pub const MANIFEST: &str = "manifest";

/// A new manifest before it is renamed to [`MANIFEST`].
pub(crate) const MANIFEST_NEW: &str = "manifest.new";

const TABLE_SUFFIX: &str = ".table";

/// A file of the engine, by its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Name {
    /// The manifest.
    Manifest,
    /// A manifest that was not renamed.
    ManifestNew,
    /// The table with this id.
    Table(u64),
}

impl Name {
    /// The id of the table; `None` for other files.
    pub(crate) fn table(self) -> Option<u64> {
        match self {
            Name::Table(id) => Some(id),
            Name::Manifest | Name::ManifestNew => None,
        }
    }
}

/// The file name of a table.
pub(crate) fn table(id: u64) -> String {
    format!("{id:012}{TABLE_SUFFIX}")
}

/// Parses a file name. `None` if the engine does not use such a name.
pub(crate) fn parse(name: &str) -> Option<Name> {
    match name {
        MANIFEST => Some(Name::Manifest),
        MANIFEST_NEW => Some(Name::ManifestNew),
        _ => {
            let id = name.strip_suffix(TABLE_SUFFIX)?.parse().ok()?;
            (table(id) == name).then_some(Name::Table(id))
        }
    }
}

/// Returns true if the engine gives this name to a file.
pub fn is_own(name: &str) -> bool {
    parse(name).is_some()
}

/// The path of a file in a directory. The empty directory is the disk's root.
pub fn path(dir: &str, name: &str) -> String {
    match dir {
        "" => name.to_owned(),
        _ => format!("{dir}/{name}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_names_that_the_engine_gives_are_its_own() {
        assert_eq!(parse("000000000042.table"), Some(Name::Table(42)));
        assert_eq!(
            parse("9999999999999.table"),
            Some(Name::Table(9_999_999_999_999))
        );
        assert_eq!(parse("manifest"), Some(Name::Manifest));
        for foreign in [
            "42.table",
            "+00000000042.table",
            "00000000042.table.bak",
            "manifest/",
            "",
        ] {
            assert_eq!(parse(foreign), None, "{foreign}");
        }
    }
}
