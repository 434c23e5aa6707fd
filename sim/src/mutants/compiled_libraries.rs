//! Reuses compiled libraries from another target directory.
//!
//! A scratch tree has its own target directory, because cargo would confuse its packages with those of the repository.
//! Both need the same libraries, and compiling them takes most of the build time.
//!
//! Libraries are hard-linked, because compilers and linkers replace files instead of modifying them. Files that cargo
//! modifies are copied with their modification time.

use std::path::Path;

use super::files;

/// The name prefixes of this repository's packages, which differ in the scratch tree.
const OWN_PACKAGES: [&str; 2] = ["sisyphus", "libsisyphus"];

/// The extensions of compiled libraries. Programs are not reused.
const LIBRARY_EXTENSIONS: [&str; 3] = ["rlib", "rmeta", "so"];

/// Links the libraries of one profile directory (such as `target/debug`) into another one. Does nothing if the source has
/// no libraries or the destination exists.
pub(super) fn reuse(from: &Path, to: &Path) -> Result<(), String> {
    if to.exists() || !from.join(".fingerprint").exists() {
        return Ok(());
    }
    for part in [".fingerprint", "build", "deps"] {
        for file in files::below(&from.join(part))? {
            let first = file.iter().next().unwrap_or_default().to_string_lossy();
            if OWN_PACKAGES.iter().any(|name| first.starts_with(name)) {
                continue;
            }
            let (old, new) = (from.join(part).join(&file), to.join(part).join(&file));
            let extension = file.extension().unwrap_or_default().to_string_lossy();
            let is_compiled = LIBRARY_EXTENSIONS.contains(&&*extension);
            match part {
                // The temporary directory of a compiler that is running.
                "deps" if file.iter().count() > 1 => {}
                "deps" if is_compiled => files::link(&old, &new)?,
                "deps" if extension != "d" => {}
                _ => files::copy_with_time(&old, &new)?,
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn libraries_are_reused_and_own_packages_are_not() {
        let place = tempfile::tempdir().unwrap();
        let from = place.path().join("from");
        let to = place.path().join("to");
        for name in [
            ".fingerprint/bytes-1/lib-bytes",
            ".fingerprint/sisyphus-2/lib-sisyphus",
            "deps/libbytes-1.rlib",
            "deps/bytes-1.d",
            "deps/libsisyphus-2.rlib",
            "deps/seeds-3",
            "deps/rmetaXYZ/full.rmeta",
        ] {
            files::write(&from.join(name), b"x").unwrap();
        }
        reuse(&from, &to).unwrap();
        let mut reused = files::below(&to).unwrap();
        reused.sort();
        let names = ["bytes-1/lib-bytes", "bytes-1.d", "libbytes-1.rlib"];
        assert_eq!(reused.len(), names.len(), "{reused:?}");
        assert!(
            reused
                .iter()
                .zip(names)
                .all(|(path, name)| path.ends_with(name))
        );
        // An existing directory is not changed.
        files::write(&from.join("deps/libnew-4.rlib"), b"x").unwrap();
        reuse(&from, &to).unwrap();
        assert_eq!(files::below(&to).unwrap().len(), names.len());
    }
}
